"use client";
import { StoreProvider, useLive, useLiveValue, useStore } from "quorate/react";
import type { Visit } from "./visit";

export function Shop({ data }: { data: Visit }) {
  return (
    <StoreProvider userId="visitor" edge={data.edge} token={data.token}>
      <p>{data.greeting}</p>
      <News data={data} />
    </StoreProvider>
  );
}

function News({ data }: { data: Visit }) {
  const store = useStore();
  const banner = useLiveValue(store, "public/banner", "No news", { initial: data.banner?.value });
  const posts = useLive(store, "public/posts/", { initial: data.posts });
  const items = [...posts.entries.values()].map(({ key, value }) => <li key={key}>{value}</li>);
  return (
    <main>
      <h1>{banner.value}</h1>
      <ul>{items}</ul>
    </main>
  );
}
