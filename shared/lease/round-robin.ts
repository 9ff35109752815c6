/** Queues whose groups of items take turns, so that a large group doesn't delay a small one. */

export interface Queue<Item> {
  readonly size: number;
  push(item: Item): void;
  /** Returns the item that `shift` would remove. */
  peek(): Item | undefined;
  shift(): void;
}

interface Link<Item> {
  readonly item: Item;
  next: Link<Item> | undefined;
}

/** A linked list, because shifting a long array moves all its items. */
export class Fifo<Item> implements Queue<Item> {
  size = 0;
  #first: Link<Item> | undefined;
  #last: Link<Item> | undefined;

  push(item: Item): void {
    const link = { item, next: undefined };
    if (this.#last === undefined) this.#first = link;
    else this.#last.next = link;
    this.#last = link;
    this.size += 1;
  }

  peek(): Item | undefined {
    return this.#first?.item;
  }

  shift(): void {
    if (this.#first === undefined) return;
    this.#first = this.#first.next;
    if (this.#first === undefined) this.#last = undefined;
    this.size -= 1;
  }
}

/** Serves one item of each group in turn. A group's own queue may be a `RoundRobin` too. */
export class RoundRobin<Item> implements Queue<Item> {
  size = 0;
  readonly #groupOf: (item: Item) => number;
  readonly #newQueue: () => Queue<Item>;
  readonly #queues = new Map<number, Queue<Item>>();
  readonly #turns = new Fifo<{ readonly group: number; readonly queue: Queue<Item> }>();

  constructor(groupOf: (item: Item) => number, newQueue: () => Queue<Item> = () => new Fifo()) {
    this.#groupOf = groupOf;
    this.#newQueue = newQueue;
  }

  push(item: Item): void {
    const group = this.#groupOf(item);
    let queue = this.#queues.get(group);
    if (queue === undefined) {
      queue = this.#newQueue();
      this.#queues.set(group, queue);
      this.#turns.push({ group, queue });
    }
    queue.push(item);
    this.size += 1;
  }

  peek(): Item | undefined {
    return this.#turns.peek()?.queue.peek();
  }

  shift(): void {
    const turn = this.#turns.peek();
    if (turn === undefined) return;
    this.#turns.shift();
    turn.queue.shift();
    this.size -= 1;
    if (turn.queue.size > 0) this.#turns.push(turn);
    else this.#queues.delete(turn.group);
  }
}
