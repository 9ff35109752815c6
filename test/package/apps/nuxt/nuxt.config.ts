export default defineNuxtConfig({
  compatibilityDate: "2026-11-02",
  devtools: { enabled: false },
  telemetry: false,
  nitro: {
    preset: "cloudflare_module",
    cloudflare: { deployConfig: true, nodeCompat: true },
    storage: { data: { driver: "quorate/unstorage", binding: "STORE" } },
  },
});
