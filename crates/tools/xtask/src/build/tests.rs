use super::*;
use crate::verify::clippy;
use std::fs;

fn write_crate(folder: &Path, manifest: &str, file: &str, code: &str) {
    fs::create_dir_all(folder.join("src")).unwrap();
    fs::write(folder.join("Cargo.toml"), format!("[package]\nedition = '2024'\n{manifest}")).unwrap();
    fs::write(folder.join("src").join(file), code).unwrap();
}

/// Two checkouts whose programs have these bodies. Their files are older than any build.
fn checkouts(folder: &Path, bodies: [&str; 2]) -> [Workspace; 2] {
    write_crate(&folder.join("dependency"), "name = 'dependency'", "lib.rs", "");
    let ours = Workspace::find().unwrap();
    [0, 1].map(|number| {
        let root = folder.join(format!("checkout {number}"));
        let manifest = "name = 'anabranch'\n[dependencies]\ndependency.path = '../dependency'\n[workspace]";
        write_crate(&root, manifest, "main.rs", &format!("fn main() {{ {} }}", bodies[number]));
        workspace::run(ours.command("cp").args(["-R", ".cargo"]).arg(&root)).unwrap();
        Workspace::at(root, folder.join("target"))
    })
}

fn builder(workspace: &Workspace) -> Builder<'_> {
    let target = workspace.target().to_owned();
    Builder { workspace, profile: Profile::Dev, rocksdb: None, artifacts: target.clone(), target }
}

#[test]
fn each_checkout_runs_its_own_code_and_both_share_their_dependencies() {
    let folder = tempfile::tempdir().unwrap();
    let checkouts = checkouts(folder.path(), [r#"print!("first")"#, r#"print!("second")"#]);

    let programs = checkouts.each_ref().map(|checkout| builder(checkout).server().unwrap());

    let printed = programs.map(|program| workspace::stdout_of(&mut Command::new(program)).unwrap());
    assert_eq!(printed, ["first", "second"]);
    assert_eq!(folder.path().join("target/debug/build/dependency").read_dir().unwrap().count(), 1);
}

#[test]
fn a_clean_checkout_does_not_hide_the_lint_of_another() {
    if !workspace::works(Command::new("clippy-driver").arg("--version")) {
        return crate::skips::report("clippy is missing: run `rustup component add clippy`");
    }
    let folder = tempfile::tempdir().unwrap();
    let checkouts = checkouts(folder.path(), ["", "return;"]);

    let passed = checkouts.map(|checkout| {
        workspace::run(checkout.cargo().arg("generate-lockfile")).unwrap();
        clippy(&checkout, builder(&checkout).cargo(), &[]).is_ok()
    });

    assert_eq!(passed, [true, false]);
}
