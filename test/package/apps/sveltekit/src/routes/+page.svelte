<script lang="ts">
  import { LiveRange, LiveValue, connect } from "quorate/client";

  const { data } = $props();
  const store = $derived(connect({ edge: data.edge, token: data.token }));
  const banner = $derived(new LiveValue(store, "public/banner", { initial: data.banner?.value }));
  const posts = $derived(
    new LiveRange(store, { prefix: "public/posts/" }, { initial: data.posts }),
  );
  $effect(() => store.close.bind(store));
</script>

<p>{data.greeting}</p>
<h1>{$banner ?? "No news"}</h1>
<ul>
  {#each $posts.values() as post (post.key)}<li>{post.value}</li>{/each}
</ul>
