/** The app's data: boards with their members, and tasks. */
import { collection, schema } from "quorate/client";
import { z } from "zod";

export const Name = z.string().regex(/^[a-z]{1,20}$/);
export const Title = z.string().trim().min(1).max(200);

export const boards = collection("boards/", {
  codec: schema(z.looseObject({ title: Title, owner: Name, guests: z.array(Name) })),
  indexes: {
    byMember: { keys: (board) => [board.owner, ...board.guests], version: 1, idsOnly: true },
  },
});

const Task = z.looseObject({
  board: z.string(),
  title: Title,
  author: Name,
  status: z.enum(["open", "done"]),
  changedAt: z.number(),
});

export const tasks = collection("tasks/", {
  codec: schema(Task),
  indexes: { byBoard: { fields: ["board", "status", "changedAt"] } },
});
