// Prints the example responses of the HTTP API reference as TypeScript that compiles only if they have the types that
// the web console expects. An end-to-end test compares the same examples with a running broker.

import { readFileSync } from "node:fs";

const page = readFileSync(new URL("../../docs/reference/http-api.md", import.meta.url), "utf8");
const statements = page.split(/^#+ /m).flatMap((section) => {
  const [, method, path] = section.match(/^`(GET|POST) \/api\/(.*)`/) ?? [];
  const [, json] = section.match(/```json([^`]*)```/) ?? [];
  if (!path || !json || JSON.parse(json)?.error) return [];
  return [`(${json}) satisfies Api.${method === "GET" ? "Get" : "Post"}["${path}"];`];
});
if (statements.length === 0) throw new Error("The HTTP API reference has no example responses.");
console.log(statements.join("\n"));
