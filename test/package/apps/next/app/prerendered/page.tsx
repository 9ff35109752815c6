// The build prerenders this page, and fails if that reads the clock or draws a random number.
"use client";
import { StoreProvider, useLive, useLiveValue, usePresence, useStore } from "quorate/react";

export default function Page() {
  return (
    <StoreProvider userId="visitor" edge="/store">
      <News />
    </StoreProvider>
  );
}

function News() {
  const store = useStore();
  const banner = useLiveValue(store, "public/banner", "No news");
  const posts = useLive(store, "public/posts/");
  const { present } = usePresence(store, "public/readers/", "visitor");
  return <h1>{`${banner.value}: ${posts.entries.size} posts, ${present.length} readers`}</h1>;
}
