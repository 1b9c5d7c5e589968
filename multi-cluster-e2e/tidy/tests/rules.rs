//! Applies the rules to this repository. `src/rules/` has what each rule checks and why.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use multi_cluster_e2e_tidy::Problem;
use multi_cluster_e2e_tidy::repository::{self, TextFile};
use multi_cluster_e2e_tidy::rules::{
    banned_attributes, crate_edges, crate_manifests, disguised_conditions, document_links,
    machine_paths, no_planted_defects, plain_words, pure_crates, required_files, source_files,
    specified_tests, test_sleeps,
};
use multi_cluster_e2e_tidy::workspace::{self, Member};

fn files() -> Vec<TextFile> {
    repository::text_files(&repository::root()).expect("the repository is readable")
}

fn members() -> Vec<Member> {
    workspace::members(&repository::root()).expect("`cargo metadata` works")
}

#[track_caller]
fn assert_none(problems: &[Problem]) {
    let list: String = problems
        .iter()
        .map(|problem| format!("  {problem}\n"))
        .collect();
    assert!(problems.is_empty(), "{} problems:\n{list}", problems.len());
}

#[test]
fn crates_depend_only_on_allowed_crates() {
    let members = members();
    assert!(
        members.len() > 10,
        "the workspace was not read: {members:?}"
    );
    assert_none(&crate_edges::problems(&members));
}

#[test]
fn pure_crates_link_no_runtime() {
    let members = members();
    let kit = members
        .iter()
        .find(|member| member.name == "federation-kit")
        .unwrap();

    assert!(
        kit.linked.contains("mio"),
        "indirect dependencies were not read"
    );
    assert_none(&pure_crates::problems(&members, &repository::root()));
}

#[test]
fn crates_follow_the_workspace_conventions() {
    assert_none(&crate_manifests::problems(&members(), &files()));
}

#[test]
fn source_files_are_short_and_named_after_their_module() {
    assert_none(&source_files::problems(&files()));
}

#[test]
fn banned_attributes_are_not_used() {
    assert_none(&banned_attributes::problems(&files()));
}

#[test]
fn conditions_are_not_disguised() {
    assert_none(&disguised_conditions::problems(&files()));
}

#[test]
fn tests_do_not_sleep() {
    assert_none(&test_sleeps::problems(&files()));
}

#[test]
fn files_contain_no_machine_paths() {
    assert_none(&machine_paths::problems(&files()));
}

#[test]
fn sources_and_docs_use_plain_words() {
    assert_none(&plain_words::problems(&files()));
}

#[test]
fn shipped_programs_contain_no_planted_defects() {
    assert_none(&no_planted_defects::problems(&files()));
}

#[test]
fn links_in_docs_resolve() {
    let root = repository::root();
    assert_none(&document_links::problems(&files(), |path| {
        root.join(path).exists()
    }));
}

#[test]
fn specified_tests_exist() {
    assert_none(&specified_tests::problems(&files()));
}

#[test]
fn required_files_exist() {
    assert_none(&required_files::problems(&files()));
}

#[test]
fn scripts_can_be_run() {
    for script in [
        ".ci/run",
        "deploy/setup/envoy.sh",
        "deploy/setup/prometheus.sh",
        "deploy/setup/tools.sh",
    ] {
        let mode = fs::metadata(repository::root().join(script))
            .unwrap()
            .permissions()
            .mode();
        assert_ne!(mode & 0o100, 0, "{script} is not executable");
    }
}
