// @ts-check
// Builds a small application around each recipe of docs/frameworks.md, with the framework's own compiler.

import { build } from "esbuild";
import { cpSync, mkdirSync, readFileSync, readdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { compile } from "svelte/compiler";
import { compileScript, parse } from "vue/compiler-sfc";
import { ROOT } from "./project.js";

/** Each shows the topic that the page's path names, and defines `show(topic)` and `remove()`. */
const APPLICATIONS = {
  "vue.js": `import { h, render } from "vue";
    import Chat from "./Chat.vue";
    window.show = (topic) => render(h(Chat, { topic }), main);
    window.remove = () => render(null, main);
    show(location.pathname.slice(1));`,
  "svelte.js": `import { createClassComponent } from "svelte/legacy";
    import Chat from "./Chat.svelte";
    const chat = createClassComponent({ component: Chat, target: main, props: { topic: location.pathname.slice(1) } });
    window.show = (topic) => chat.$set({ topic });
    window.remove = () => chat.$destroy();`,
  "angular.js": `import "@angular/compiler";
    import { createComponent } from "@angular/core";
    import { createApplication } from "@angular/platform-browser";
    import { Chat } from "./chat.js";
    const app = await createApplication();
    const chat = createComponent(Chat, { environmentInjector: app.injector, hostElement: main });
    window.show = (topic) => chat.setInput("topic", topic);
    window.remove = () => chat.destroy();
    show(location.pathname.slice(1));
    app.attachView(chat.hostView);`,
  "query.jsx": `import { QueryClient, QueryClientProvider } from "@tanstack/react-query";
    import { StrictMode } from "react";
    import { createRoot } from "react-dom/client";
    import { useLiveQuery } from "./useLiveQuery.js";
    function List({ topic }) {
      const { data } = useLiveQuery(topic, () => fetch("/api/" + topic, { cache: "no-store" }).then((response) => response.json()));
      return data?.map((text) => <p key={text}>{text}</p>);
    }
    const [root, queries] = [createRoot(main), new QueryClient()];
    window.show = (topic) => root.render(<StrictMode><QueryClientProvider client={queries}><List topic={topic} /></QueryClientProvider></StrictMode>);
    window.remove = () => root.unmount();
    show(location.pathname.slice(1));`,
  "turbo.js": `import { visit } from "@hotwired/turbo";
    import "./fanfare-stream.js";
    window.show = (topic) => visit("/" + topic);
    window.remove = () => document.body.replaceChildren();`,
};

const ANGULAR = {
  compilerOptions: { strict: true, skipLibCheck: true, experimentalDecorators: true, target: "es2022", module: "preserve", types: [] },
  angularCompilerOptions: { strictTemplates: true },
  files: ["chat.ts"],
};

/** @type {import("esbuild").Plugin} */
const components = {
  name: "components",
  setup({ onLoad }) {
    onLoad({ filter: /\.svelte$/ }, ({ path }) => ({ contents: compile(readFileSync(path, "utf8"), {}).js.code }));
    onLoad({ filter: /\.vue$/ }, ({ path }) => {
      const { descriptor } = parse(readFileSync(path, "utf8"));
      return { contents: compileScript(descriptor, { id: path, inlineTemplate: true }).content };
    });
  },
};

/** Writes the applications to the project's `dist`. @param {import("./project.js").Project} project @returns {Promise<void>} */
export async function bundle(project) {
  const [installed, modules] = [import.meta.dirname, project.dir].map((dir) => join(dir, "node_modules"));
  mkdirSync(modules);
  for (const name of readdirSync(installed)) symlinkSync(join(installed, name), join(modules, name));
  for (const name of ["package.json", "src", "types"]) {
    cpSync(join(ROOT, "clients/js", name), join(modules, "fanfare-client", name), { recursive: true });
  }
  project.write({ ...APPLICATIONS, "tsconfig.json": JSON.stringify(ANGULAR) });
  await project.run("node_modules/.bin/ngc");
  const entryPoints = Object.keys(APPLICATIONS);
  await build({ absWorkingDir: project.dir, entryPoints, outdir: "dist", bundle: true, format: "esm", jsx: "automatic", plugins: [components] });
}
