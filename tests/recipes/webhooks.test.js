// @ts-check
// Gives real deliveries and forged ones to each function of docs/webhook-signatures.md.

import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { test } from "node:test";
import { cliJson, createHook, startCluster, until } from "../outbound/support.js";
import { Project } from "./project.js";

/** @typedef {{ secret: string, id: string, timestamp: string, signatures: string, body: string }} Delivery */

/**
 * Each program reads deliveries as lines of tab-separated fields, and prints the results. An empty header is a missing one.
 * @type {Record<string, { files: Record<string, string>, build?: string, run: string }>}
 */
const PROGRAMS = {
  Go: {
    files: {
      "main.go": `package main
        import ("bufio"; "fmt"; "os"; "strings")
        func main() {
          for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
            f := strings.Split(lines.Text(), "\\t")
            fmt.Println(verifyWebhook(f[0], f[1], f[2], f[3], []byte(f[4])))
          }
        }`,
    },
    build: "gofmt webhook.go | diff webhook.go - && go build -o verify main.go webhook.go",
    run: "./verify",
  },
  Java: {
    files: {
      "Main.java": `class Main {
        static String header(String text) { return text.isEmpty() ? null : text; }
        public static void main(String[] args) throws Exception {
          for (String line : new String(System.in.readAllBytes(), "UTF-8").split("\\n")) {
            String[] f = line.split("\\t");
            System.out.println(Webhook.verify(f[0], header(f[1]), header(f[2]), header(f[3]), f[4].getBytes("UTF-8")));
          }
        }
      }`,
    },
    build: "javac --release 11 -Xlint:all -Werror Main.java Webhook.java",
    run: "java -cp . Main",
  },
  "C#": {
    files: {
      "Verify.csproj": `<Project Sdk="Microsoft.NET.Sdk"><PropertyGroup>
          <OutputType>Exe</OutputType><TargetFramework>net8.0</TargetFramework><RunAnalyzers>false</RunAnalyzers>
          <ImplicitUsings>enable</ImplicitUsings><Nullable>enable</Nullable>
        </PropertyGroup></Project>`,
      "Main.cs": `string? Header(string text) => text == "" ? null : text;
        var lines = new StreamReader(Console.OpenStandardInput());
        while (lines.ReadLine()?.Split('\\t') is { } f)
          Console.WriteLine(Webhook.Verify(f[0], Header(f[1]), Header(f[2]), Header(f[3]), System.Text.Encoding.UTF8.GetBytes(f[4])));`,
    },
    build: "dotnet build --source . --output bin -warnaserror",
    run: "dotnet bin/Verify.dll",
  },
  PHP: {
    files: {
      "main.php": `<?php require 'webhook.php';
        foreach (file('php://stdin', FILE_IGNORE_NEW_LINES) as $line) {
          $f = explode("\\t", $line);
          echo json_encode(verifyWebhook($f[0], $f[1] ?: null, $f[2] ?: null, $f[3] ?: null, $f[4])), "\\n";
        }`,
    },
    run: "php -d display_errors=1 -d error_reporting=-1 main.php",
  },
  Ruby: {
    files: {
      "main.rb": `require_relative "webhook"
        $stdin.binmode.each_line(chomp: true) do |line|
          secret, *headers, body = line.split("\\t")
          puts verify_webhook(secret, *headers.map { |text| text unless text.empty? }, body)
        end`,
    },
    run: "ruby main.rb",
  },
};

/** @param {Delivery} delivery @param {Buffer} [key] @returns {Delivery} */
function signed(delivery, key = Buffer.from(delivery.secret.replace("whsec_", ""), "base64")) {
  const { id, timestamp, body } = delivery;
  return { ...delivery, signatures: `v1,${createHmac("sha256", key).update(`${id}.${timestamp}.${body}`).digest("base64")}` };
}

/** @param {Delivery} real @returns {Record<string, Delivery>} */
const forgeries = (real) => ({
  "another body": { ...real, body: real.body.replace("paid", "free") },
  "another id": { ...real, id: "ü" },
  "another timestamp": { ...real, timestamp: `${Number(real.timestamp) + 1}` },
  "another key": signed(real, Buffer.from(real.secret)),
  "a secret that was not set": signed({ ...real, secret: "" }),
  "a replay": signed({ ...real, timestamp: `${Number(real.timestamp) - 310}` }),
  "a future timestamp": signed({ ...real, timestamp: `${Number(real.timestamp) + 3600}` }),
  "a huge timestamp": signed({ ...real, timestamp: "9".repeat(30) }),
  "a word as the timestamp": signed({ ...real, timestamp: "now" }),
  "a part of the signature": { ...real, signatures: real.signatures.slice(0, 10) },
  "a malformed signature": { ...real, signatures: "v1, , ü" },
  "no signature": { ...real, signatures: "" },
  "no headers": { ...real, id: "", timestamp: "", signatures: "" },
});

const project = new Project("docs/webhook-signatures.md");
const cluster = await startCluster();

for (const [index, [language, { files, build, run }]] of Object.entries(PROGRAMS).entries()) {
  test(`${language} accepts real deliveries, and refuses forged ones`, async (t) => {
    project.write(files);
    if (build) await project.run(build);
    const name = `orders${index}`;
    const hook = await createHook(t, cluster, name, ["--topic", name]);
    /** @returns {Promise<Delivery>} */
    const deliver = async () => {
      const count = hook.requests.length;
      await cluster.edge.publish({ topic: name, data: { state: "paid", note: "Grüße 🎺" } });
      const { headers, text: body } = await until("a delivery", () => hook.requests[count]);
      return { secret: hook.secret, id: headers["webhook-id"], timestamp: headers["webhook-timestamp"], signatures: headers["webhook-signature"], body };
    };
    const real = await deliver();
    const [{ secret }] = await cliJson(cluster, "hook", "rotate", name);
    const rotated = await until("two signatures", () => deliver().then((each) => each.signatures.includes(" ") && each));

    const genuine = { real, "signed again": signed(real), "the old secret": rotated, "the new secret": { ...rotated, secret } };
    const all = Object.entries({ ...genuine, ...forgeries(real) });
    project.write({ deliveries: all.map(([, delivery]) => `${Object.values(delivery).join("\t")}\n`).join("") });
    const results = (await project.run(`${run} <deliveries`)).toLowerCase().split("\n");
    assert.deepEqual(all.map(([what], at) => `${what}: ${results[at]}`), all.map(([what]) => `${what}: ${what in genuine}`));
  });
}
