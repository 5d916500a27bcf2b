// @ts-check
// Finds the binary, which is in a package of its own for each platform.
"use strict";

const PLATFORMS = ["darwin-arm64", "darwin-x64", "linux-arm64", "linux-x64", "win32-x64"];
const platform = `${process.platform}-${process.arch}`;
const name = `fanfare-cli-${platform}`;

/** @returns {string} */
function whyMissing() {
  if (!PLATFORMS.includes(platform)) return `There is no binary for ${platform}.`;
  const { header } = /** @type {{ header: { glibcVersionRuntime?: string } }} */ (process.report.getReport());
  if (process.platform === "linux" && !header.glibcVersionRuntime) return "The binary needs glibc, which this Linux does not use.";
  return `The package ${name} is missing. Install its file from the release, without --omit=optional.`;
}

/** @returns {string} */
function findBinary() {
  try {
    return require.resolve(`${name}/${process.platform === "win32" ? "fanfare.exe" : "fanfare"}`);
  } catch (cause) {
    throw new Error(`${whyMissing()} You can also run the container image: see "Deployment" in the manual.`, { cause });
  }
}

exports.binaryPath = findBinary();
