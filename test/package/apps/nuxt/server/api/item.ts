export default defineEventHandler(() => useStorage("data").getItem("item"));
