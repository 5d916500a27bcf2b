//! The driver's use of Docker: a private daemon, the image from deploy/, the compose file, and the
//! shims built on this machine.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use fanfare_tests::operator::{KillOnDrop, run_with_timeout};
use fanfare_tests::wait;

/// Cgroups of all containers are below this one.
pub(super) const CGROUP: &str = "fanfare-chaos";
const LIMIT: Duration = Duration::from_secs(90);
/// The timeout of an operator command. It is long because shards move under load.
pub(super) const COMMAND_LIMIT: Duration = Duration::from_secs(330);

/// The workspace's directory.
pub(super) fn workspace() -> Result<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
    Ok(root.context("no workspace")?.to_owned())
}

/// Runs a command and returns its output, or an error that includes all of its output.
pub(super) async fn run(program: &str, args: &[&str]) -> Result<String> {
    run_within(program, args, LIMIT).await
}

/// Like `run`, with a custom timeout.
async fn run_within(program: &str, args: &[&str], limit: Duration) -> Result<String> {
    let mut command = Command::new(program);
    command.args(args);
    let shown = format!("{program} {}", args.join(" "));
    Ok(run_with_timeout(command, &shown, limit)
        .await?
        .done()?
        .stdout)
}

/// Runs `fanfare ARGS` in a container.
pub(super) async fn fanfare(container: &str, args: &[&str]) -> Result<String> {
    let args = [&["exec", container, "/usr/bin/fanfare"][..], args].concat();
    run_within("docker", &args, COMMAND_LIMIT).await
}

/// A daemon in this process's namespaces. `DOCKER_HOST` names its socket, in `scratch`.
pub(super) struct Daemon(KillOnDrop);

impl Daemon {
    /// Starts the daemon and waits until it responds. An error means that Docker cannot run here.
    pub(super) async fn start(scratch: &Path) -> Result<Self> {
        run("ip", &["link", "set", "lo", "up"]).await?;
        let log = File::create(scratch.join("dockerd.log"))?;
        let path = |name: &str| scratch.join(name).display().to_string();
        // A separate session keeps Ctrl-C from the daemon: the driver receives it and tears down.
        let child = Command::new("setsid")
            .args(["dockerd", "--cgroup-parent", &format!("/{CGROUP}")])
            .args(["--data-root", &path("data"), "--exec-root", &path("exec")])
            .args(["--pidfile", &path("docker.pid")])
            .args(["--host", &format!("unix://{}", path("docker.sock"))])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        let mut daemon = Self(KillOnDrop(child));
        let responds = wait::until_every(
            "dockerd to respond",
            Duration::from_secs(40),
            Duration::from_millis(200),
            || {
                let ended = daemon.0.0.try_wait();
                async move {
                    if let Some(code) = ended? {
                        return Ok(Err(code));
                    }
                    run("docker", &["version"]).await.map(Ok)
                }
            },
        )
        .await?;
        if let Err(code) = responds {
            let log = std::fs::read_to_string(scratch.join("dockerd.log"))?;
            let why = log.lines().rev().find(|l| l.contains("fail"));
            anyhow::bail!("dockerd exited with {code}: {}", why.unwrap_or_default());
        }
        Ok(daemon)
    }
}

/// Builds the production image from this binary.
pub(super) async fn image(binary: &Path) -> Result<()> {
    let script = workspace()?.join("deploy/image");
    let script = script.display().to_string();
    run(&script, &[&binary.display().to_string()]).await?;
    Ok(())
}

/// Builds the shims into `scratch/lib`. The clock shim is built only if libfaketime is installed.
pub(super) async fn shims(scratch: &Path) -> Result<()> {
    let lib = scratch.join("lib");
    std::fs::create_dir_all(&lib)?;
    let from = workspace()?.join("tests/chaos");
    let cc = async |source: &str, out: &str, flags: &[&str]| {
        let (source, out) = (from.join(source), lib.join(out));
        let (source, out) = (source.display().to_string(), out.display().to_string());
        let args = [&["-O2", "-o", &out, &source][..], flags].concat();
        run("cc", &args).await
    };
    cc("chaosfs.c", "libchaosfs.so", &["-shared", "-fPIC", "-ldl"]).await?;
    cc("powercut.c", "powercut", &[]).await?;
    if let Some(clock) = faketime() {
        std::fs::copy(clock, lib.join("libfaketime.so"))?;
    }
    Ok(())
}

/// Returns the path of Debian's libfaketime, if it is installed.
pub(super) fn faketime() -> Option<PathBuf> {
    let machine = std::env::consts::ARCH;
    let path = format!("/usr/lib/{machine}-linux-gnu/faketime/libfaketime.so.1");
    Some(PathBuf::from(path)).filter(|path| path.exists())
}

/// Runs `docker-compose`, or Compose v2 if only that is installed. `overlay` names a file that is
/// laid over `compose.yaml`.
pub(super) async fn compose(
    scratch: &Path,
    clocks: bool,
    overlay: Option<&str>,
    args: &[&str],
) -> Result<()> {
    let mut files = vec!["compose.yaml"];
    files.extend(overlay);
    let place = workspace()?.join("tests/chaos");
    let files = files.into_iter().map(|file| place.join(file));
    let old = Command::new("docker-compose")
        .arg("version")
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    let mut command = if old.is_ok_and(|status| status.success()) {
        Command::new("docker-compose")
    } else {
        let mut docker = Command::new("docker");
        docker.arg("compose");
        docker
    };
    let mut preload = "/chaos/lib/libchaosfs.so".to_owned();
    if clocks {
        ensure!(
            faketime().is_some(),
            "clock faults need libfaketime: run `apt-get install faketime`"
        );
        preload.push_str(":/chaos/lib/libfaketime.so");
    }
    command
        .args(["--project-name", "chaos"])
        .args(files.flat_map(|file| ["--file".into(), file.into_os_string()]))
        .args(args)
        .env("CHAOS_DIR", scratch)
        .env("CHAOS_PRELOAD", preload);
    let shown = format!("docker-compose {}", args.join(" "));
    run_with_timeout(command, &shown, LIMIT).await?.done()?;
    Ok(())
}

/// Returns the id of a container's process in the driver's namespace.
pub(super) async fn pid(name: &str) -> Result<String> {
    let format = ["inspect", "--format", "{{.State.Pid}}", name];
    let pid = run("docker", &format).await?.trim().to_owned();
    ensure!(pid != "0", "{name} is not running");
    Ok(pid)
}

/// Returns the last `lines` lines of a container's log; `lines` may be `all`.
pub(super) async fn logs(name: &str, lines: &str) -> Result<String> {
    let mut command = Command::new("docker");
    command.args(["logs", "--tail", lines, name]);
    let output = run_with_timeout(command, "docker logs", LIMIT)
        .await?
        .done()?;
    Ok(output.stdout + &output.stderr)
}
