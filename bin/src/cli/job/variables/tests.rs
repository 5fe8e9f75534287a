//! Variables and references to ports, from the text of a file to the definition of its job.

use super::*;
use crate::cli::job::file::{self, JobFile};
use proptest::prelude::*;
use quorate_core::command::references;
use std::{convert::Infallible, path::Path};

fn read(name: &str, text: &str, pairs: &[(&str, &str)]) -> Result<Vec<JobFile>, String> {
    let pairs = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let values = VariableArgs { pairs, files: Vec::new() }.read().unwrap();

    let path = Path::new(name);
    let jobs = file::of_documents([(path, document::parse(path, text))], &values).map_err(|it| it.message)?;
    values.require_declared().map(|()| jobs).map_err(|it| it.message)
}

fn one(text: &str, pairs: &[(&str, &str)]) -> Result<JobFile, String> {
    read("job.toml", &format!("id = 'web'\n{text}"), pairs).map(|mut jobs| jobs.remove(0))
}

#[test]
fn a_variable_has_its_default_unless_it_is_given_and_works_in_keys_of_any_type() {
    let text = "variables = { stage = 'staging', tasks = 2 }\nproject = 'p-${var.stage}'\ntasks = '${var.tasks}'\ncommand = 'true'";

    let job = one(text, &[]).unwrap().definition;
    assert_eq!((&*job.project, job.tasks), ("p-staging", Some(2)));
    let job = one(text, &[("stage", "live"), ("tasks", "5")]).unwrap().definition;
    assert_eq!((&*job.project, job.tasks), ("p-live", Some(5)));
}

#[test]
fn one_declaration_serves_all_jobs_of_its_file_in_each_format() {
    for (name, text) in [
        ("a.yaml", "variables:\n  v:\n---\nid: a-${var.v}\ncommand: x\n---\nid: b-${var.v}\ncommand: x"),
        (
            "a.json",
            r#"[{"id": "a-${var.v}", "command": "x"}, {"id": "b-${var.v}", "command": "x", "Variables": {"v": {"required": true}}}]"#,
        ),
    ] {
        let ids = Vec::from_iter(read(name, text, &[("v", "1")]).unwrap().into_iter().map(|job| job.id));
        assert_eq!(ids, ["a-1", "b-1"]);
        assert!(read(name, text, &[]).err().unwrap().contains("variables.v: it has no default"));
    }
}

#[test]
fn each_mistake_is_named_with_its_line() {
    for (text, pairs, wanted) in [
        (
            "variables = { tag = 1 }\ncommand = ['${var.tga}']",
            &[][..],
            "line 3: command[0]: there is no variable tga",
        ),
        (
            "variables = { tag = 1 }\ncommand = ['${var.tag']",
            &[],
            "line 3: command[0]: `${var.` has no closing brace",
        ),
        (
            "variables = { tag = 1 }\ncommand = 'x'",
            &[("other", "2")],
            "--var: no job file declares the variable other",
        ),
        ("command = 'x'", &[("tag", "2")], "declare it in `variables`"),
        ("variables = { tag = [1] }\ncommand = 'x'", &[], "line 2: variables.tag: it must be one value"),
        (
            "variables.a = 1\ncommand = 'x'\nenvironment = { '${var.a}' = 1 }",
            &[],
            "line 4: ${var.a}: only a value",
        ),
        ("variables = { 'a b' = 1 }\ncommand = 'x'", &[], "a name must consist of"),
        ("variables = { a = 1, b = '${var.a}' }\ncommand = 'x'", &[], "cannot refer to another variable"),
        ("variables = { n = 1 }\ncommand = 'x'\ntasks = '${var.n}'", &[("n", "many")], "line 4: tasks"),
        (
            "variables = {}\nports = ['http']\ncommand = ['${port.admin}']",
            &[],
            "line 4: command refers to ${port.admin}",
        ),
        (
            "variables = {}\ncommand = 'x'\nenvironment.A = '${port}'",
            &[],
            "line 4: environment.A refers to ${port}",
        ),
    ] {
        let error = one(text, pairs).err().unwrap_or_default();
        assert!(error.contains(wanted), "{text}: {error}");
    }
}

#[test]
fn a_value_cannot_add_to_a_script_or_a_selector() {
    for text in [
        "command = 'echo ${var.v}'",
        "command = ['/bin/bash', '-ec', 'echo ${var.v}']",
        "image = 'i'\nentrypoint = ['sh', '-c']\ncommand = ['echo ${var.v}']",
        "steps = [{ name = 's', command = 'echo ${var.v}' }]",
        "command = ['x']\nhealth.command = 'test ${var.v}'",
        "command = ['x']\nplacement.required = 'zone = ${var.v}'",
    ] {
        let text = format!("variables = {{ v = 'eu-1.4' }}\n{text}");
        assert!(one(&text, &[]).is_ok(), "{text}");

        for value in ["a; b", "a,b", "$(b)", "a'b", "a\nb", "*"] {
            let error = one(&text, &[("v", value)]).err().unwrap_or_default();
            assert!(error.contains("the value of v contains"), "{text} with {value}: {error}");
        }
    }
}

#[test]
fn a_file_without_variables_keeps_every_text() {
    let texts = ["${var.a}", "$${var.a}", "${port.http}", "$${port}", "${PORT}", "${var."];
    let job = one(&format!("ports = ['http']\ncommand = {texts:?}"), &[]).unwrap();
    assert_eq!(job.definition.argv, texts);
    assert!(!job.definition.expands_ports && job.kept.1.is_none());
}

#[test]
fn what_looks_like_a_reference_and_stays_literal_is_warned_of() {
    for (text, wanted) in [
        ("command = ['x', '--port=${PORT}']", "line 3: command[1]: ${PORT} stays literal"),
        ("command = ['x', '$(PORT_HTTP)']", "write ${port.http}, and add `variables = {}`"),
        ("command = 'x'\nenvironment.A = ':$PORT'", "line 4: environment.A: $PORT stays literal"),
        ("command = 'x'\nhealth.command = ['curl', ':$PORT']", "health.command[1]"),
        ("command = ['${var.a}']", "the file has no `variables`"),
        ("variables.a = 1\ncommand = ['${a}']", "write ${var.a}"),
        ("variables = {}\ncommand = 'x'\ndirectory = '/${port}'", "only commands and `environment`"),
        ("variables.a = 1\ncommand = ['${vars.a}']", "write ${var.a}"),
        ("variables.a = 1\ncommand = ['${ var.a }']", "write ${var.a}"),
        (
            "variables = {}\ncommand = 'x'\nfiles = [{ path = 'a', content = '${port}' }]",
            "only commands and `environment`",
        ),
        ("command = 'x'\n[variables]\ntasks = 3", "nothing refers to the variable tasks"),
        ("command = 'x'\nenvironment.QUORATE_RUN_TIME = 'x'", "the same logical time"),
        ("command = 'x $PORT'", ""),
        ("command = ['sh', '-c', 'x ${PORT}']", ""),
        ("command = ['$PORTAL']", ""),
        ("command = 'x'\nfiles = [{ path = 'a', content = '${var.a} $PORT' }]", ""),
    ] {
        let warnings = one(&format!("ports = ['http']\n{text}"), &[]).unwrap().warnings.concat();
        assert!(warnings.contains(wanted) && warnings.is_empty() == wanted.is_empty(), "{text}: {warnings}");
    }
}

proptest! {
    #[test]
    fn a_process_gets_any_value_as_it_was_given(
        value in r#"(\$|\{|\}|port|var\.v|\$\{port\}|\$\{var\.v\}|"|'|\n|, |]|#){0,10}"#,
        has_port: bool,
    ) {
        let port = if has_port { "${port}" } else { "" };
        let text = format!("variables.v = ''\nports = ['http']\ncommand = ['x', '${{var.v}}{port}', '$${{var.v}}']");
        let job = one(&text, &[("v", &value)]).unwrap().definition;

        let is_known = |name: &str| job.expands_ports && references::is_port(name);
        let Ok(given) = references::expand::<Infallible>(&job.argv[1], is_known, |_| Ok("80".to_owned()));
        prop_assert_eq!(given, value + if has_port { "80" } else { "" });
        prop_assert_eq!(&job.argv[2..], ["${var.v}"]);
    }
}
