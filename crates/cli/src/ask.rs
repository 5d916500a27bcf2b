//! Asks for confirmation before a destructive operation. Scripts are not prompted: they get a
//! report afterwards, or must pass `--yes` to delete in bulk.

use std::fs::File;
use std::io::{self, IsTerminal as _, Write as _};

use fanfare_host::system;

use crate::failure::Failure;

/// Returns true if stdin is a terminal and `--yes` was not given. Redirected output does not
/// matter, because the user can still respond.
pub fn is_interactive(yes: bool) -> bool {
    !yes && io::stdin().is_terminal()
}

/// Writes a prompt to the terminal, even if stderr is redirected.
#[expect(clippy::disallowed_methods, reason = "not node storage")]
fn show(question: &str) -> io::Result<()> {
    let mut err = io::stderr();
    if !err.is_terminal()
        && let Ok(mut terminal) = File::create(system::TERMINAL)
    {
        return terminal.write_all(question.as_bytes());
    }
    err.write_all(question.as_bytes())?;
    err.flush()
}

/// Asks the user to confirm `act`, and fails if they decline. Succeeds without a prompt if stdin is
/// not a terminal or `yes` is set.
pub async fn confirm(act: &str, yes: bool) -> Result<(), Failure> {
    if !is_interactive(yes) {
        return Ok(());
    }
    show(&format!("{act}. Continue? [y/N] "))?;
    // Read on a blocking thread, so that Ctrl-C can still end the command.
    let answer = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        io::stdin().read_line(&mut line).map(|_| line)
    });
    let answer = answer.await.map_err(anyhow::Error::from)??;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::Unsuccessful("nothing was changed".to_owned())),
    }
}

/// Like [`confirm`], for an act that is too large to carry out unasked: it fails without a terminal.
pub async fn require_confirmation(act: &str) -> Result<(), Failure> {
    match is_interactive(false) {
        true => confirm(act, false).await,
        false => Err(Failure::Usage(format!(
            "{act}. There is no terminal to confirm that, so nothing was changed: add --yes"
        ))),
    }
}

/// Formats a count with its noun, such as `1 topic` or `2 topics`.
pub fn count(number: u64, one: &str) -> String {
    match number {
        1 => format!("1 {one}"),
        number => format!("{number} {one}s"),
    }
}
