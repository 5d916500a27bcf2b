//! The ops listener with a token: load balancer health checks need none, and all other routes do.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::process::{Process, binary};
use fanfare_tests::wire::http;

use ::http::Method;

const TOKEN: &str = "a-token-of-the-operator";

#[test]
fn s67_the_operators_listener_may_ask_for_a_token() -> Result<()> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build()?.block_on(async {
        let dir = tempfile::tempdir()?;
        let mut node = Process::alone(dir.path())?;
        node.env("FANFARE_OPS__TOKEN", Path::new(TOKEN));
        node.start()?;
        node.ready().await?;
        let bearer = format!("Bearer {TOKEN}");
        let asked = async |method: Method, path: &str, headers: &[(&str, &str)]| -> Result<u16> {
            let answer = http::send(&node.ops, method, path, headers, "").await?;
            Ok(answer.status.as_u16())
        };
        let with = ("authorization", &*bearer);
        for path in ["/healthz", "/readyz"] {
            ensure!(asked(Method::GET, path, &[]).await? == 200, "{path}");
        }
        for (path, method) in [
            ("/metrics", Method::GET),
            ("/cluster/init?shards=4", Method::POST),
            ("/nowhere", Method::GET),
        ] {
            let wrong = [("authorization", "Bearer a-token-of-somebody-else")];
            ensure!(asked(method.clone(), path, &[]).await? == 401, "{path}");
            ensure!(asked(method, path, &wrong).await? == 401, "{path}");
        }
        ensure!(asked(Method::GET, "/metrics", &[with]).await? == 200);
        // GET never changes state, and requests from browser pages are rejected.
        ensure!(asked(Method::GET, "/cluster/init?shards=4", &[with]).await? == 405);
        let page = ("origin", "http://localhost");
        ensure!(asked(Method::GET, "/metrics", &[with, page]).await? == 403);

        // The commands send the token. Only an authorized caller learns that the cluster exists.
        let binary = binary()?;
        let init = |token: Option<&str>| -> Result<String> {
            let mut command = Command::new(&binary);
            let ops = format!("http://{}", node.ops);
            command.args(["cluster", "init", "--shards=4", "--ops", &ops]);
            command.env_remove("FANFARE_OPS_TOKEN");
            command.envs(token.map(|token| ("FANFARE_OPS_TOKEN", token)));
            let output = command.output()?;
            ensure!(!output.status.success(), "{output:?}");
            String::from_utf8(output.stderr).context("text")
        };
        let refused = init(None)?;
        ensure!(refused.contains("FANFARE_OPS_TOKEN"), "{refused}");
        let init_output = init(Some(TOKEN))?;
        ensure!(
            init_output.contains("already belongs to cluster"),
            "{init_output}"
        );
        Ok(())
    })
}
