/** The chat's data: channels with their members, and messages with an index of their words. */
import { collection, schema } from "quorate/client";
import { z } from "zod";

export const Name = z.string().regex(/^[a-z]{1,20}$/);
export const Title = z.string().trim().min(1).max(100);
export const Text = z.string().trim().min(1).max(2000);

/** Returns a text's distinct words, in lower case and without accents. */
export function wordsOf(text: string): string[] {
  const plain = text.normalize("NFD").replace(/[\u0300-\u036f]/g, "");
  return [...new Set(plain.toLowerCase().match(/[\p{L}\p{M}\p{N}]+/gu))];
}

export const channels = collection("channels/", {
  codec: schema(z.looseObject({ title: Title, owner: Name, guests: z.array(Name) })),
  indexes: {
    byMember: { keys: (channel) => [channel.owner, ...channel.guests], version: 1, idsOnly: true },
  },
});

const Message = z.looseObject({
  channel: z.string(),
  /** It orders a channel's messages, also those of one millisecond. */
  number: z.number(),
  author: Name,
  text: Text,
});

export const messages = collection("messages/", {
  codec: schema(Message),
  indexes: {
    byChannel: { fields: ["channel", "number"] },
    byWord: {
      keys: ({ channel, number, text }) => wordsOf(text).map((word) => [channel, word, number]),
      // Raise this with each change of the keys, also in `wordsOf`.
      version: 2,
      idsOnly: true,
    },
  },
});
