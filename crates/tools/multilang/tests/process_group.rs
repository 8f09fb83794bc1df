//! Process groups, with real processes.

use anabranch_multilang::worker::{ProcessGroup, SHELL};
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Child;
use tokio::time::timeout;

const SIGKILL: i32 = 9;
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Like `npm start`, the shell has a child. Both ignore SIGTERM, and hold the output pipe until they end.
async fn start_wrapper(group: &ProcessGroup) -> Child {
    let mut command = group.command(SHELL);
    command.args(["-c", "trap '' TERM; sleep 60 & echo; wait"]).stdout(Stdio::piped());
    let mut wrapper = command.spawn().expect("the shell starts");
    wrapper.stdout.as_mut().expect("it is piped").read_u8().await.expect("the shell starts its child");
    wrapper
}

async fn assert_killed_with_its_child(wrapper: Child) {
    let output = timeout(WAIT_MAX, wrapper.wait_with_output()).await.expect("no process holds the pipe");
    assert_eq!(output.expect("the shell is our child").status.signal(), Some(SIGKILL));
}

#[tokio::test]
async fn dropping_a_group_kills_its_processes_and_their_children() {
    let group = ProcessGroup::new().unwrap();
    let wrapper = start_wrapper(&group).await;
    drop(group);
    assert_killed_with_its_child(wrapper).await;
}

#[tokio::test]
async fn killing_a_group_leaves_other_groups_running() {
    let killed = ProcessGroup::new().unwrap();
    let other = ProcessGroup::new().unwrap();
    let wrapper = start_wrapper(&killed).await;
    let mut echo = other.command("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

    killed.kill().await;
    assert_killed_with_its_child(wrapper).await;

    echo.stdin.as_mut().unwrap().write_u8(7).await.unwrap();
    assert_eq!(echo.stdout.as_mut().unwrap().read_u8().await.unwrap(), 7);
}
