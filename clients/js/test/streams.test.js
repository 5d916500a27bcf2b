// The shared suite, against the in-memory node.

import { fakeServer } from "../src/testing.js";
import { suite } from "./suite/index.js";

suite(() => ({ url: "http://fake", options: fakeServer({ auth: {} }).options, stop() {} }));
