import adapter from "@sveltejs/adapter-cloudflare";
import { sveltekit } from "@sveltejs/kit/vite";

const runes = ({ filename }: { filename: string }) =>
  filename.includes("node_modules") ? undefined : true;

export default { plugins: [sveltekit({ adapter: adapter(), compilerOptions: { runes } })] };
