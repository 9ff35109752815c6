<script setup lang="ts">
import { LiveRange, LiveValue, connect } from "quorate/client";

const data = (await useFetch("/api/visit")).data.value!;
const store = connect({ edge: data.edge, token: data.token });
onUnmounted(() => store.close());

function useLive<T>(view: { current: T; subscribe(listener: (value: T) => void): unknown }) {
  const state = ref(view.current);
  onMounted(() => view.subscribe((value) => (state.value = value)));
  return state;
}
const banner = useLive(new LiveValue(store, "public/banner", { initial: data.banner?.value }));
const posts = useLive(new LiveRange(store, { prefix: "public/posts/" }, { initial: data.posts }));
</script>

<template>
  <p>{{ data.greeting }}</p>
  <h1>{{ banner ?? "No news" }}</h1>
  <ul>
    <li v-for="[key, post] in posts" :key="key">{{ post.value }}</li>
  </ul>
</template>
