use super::*;
use crate::cli::{definition, help::tests::assert_quoted_commands_exist};

/// The tips for a command line that must be rejected, and the error as its user sees it.
fn rejected(root: &mut Command, line: &str) -> (Vec<String>, String) {
    let arguments = Vec::from_iter(line.split(' ').map(str::to_owned));
    let parsed = root.try_get_matches_from_mut(["quorate"].into_iter().chain(line.split(' ')));
    let Err(mut error) = parsed else { panic!("`{line}` is accepted") };

    (improve(&mut error, root, &arguments), error.render().to_string())
}

#[test]
fn habits_from_other_tools_lead_to_the_right_command() {
    let mut root = definition();
    for (line, wanted) in [
        // etcdctl
        ("put a b", "`quorate kv put`"),
        ("--endpoints x:1 get a --prefix", "`quorate kv get`"),
        ("del a", "`quorate kv delete`"),
        ("txn", "`quorate kv txn`"),
        ("kv set a b", "`quorate kv put`"),
        ("kv del a", "`quorate kv delete`"),
        ("kv get a z", "--to"),
        ("kv get a -w json", "`-o json`"),
        ("endpoint health", "`quorate status --check`"),
        ("endpoint status", "`quorate status`"),
        ("user create ann", "`quorate user add`"),
        ("user get ann", "`quorate user list`"),
        ("role create web", "`quorate role add`"),
        ("backup", "`quorate snapshot save`"),
        ("backup restore file", "`quorate snapshot restore`"),
        ("help put", "`quorate kv put`"),
        // Nomad
        ("job stop web", "`quorate job cancel`"),
        ("job validate web.toml", "`quorate job check`"),
        ("job status", "`quorate job list`"),
        ("plan web.toml", "`quorate job plan`"),
        ("node drain -enable 1", "`quorate executor drain`"),
        ("alloc logs 1", "`quorate job logs`"),
        ("var put a b", "`quorate kv put`"),
        ("namespace apply web", "`quorate project set`"),
        ("job list -json", "`-o json`"),
        ("job apply -watch web.toml", "`--watch`"),
        ("job list -address=http://x:1", "`--endpoints`"),
        ("job plan -diff web.toml", "unexpected argument '-diff'"),
        ("job plan -diff web.toml", "always prints the differences"),
        ("job delete -yes web", "does not ask"),
        ("member list -wjson", "`-o json`"),
        ("agent -dev", "`quorate dev`"),
        // kubectl
        ("apply -f web.yaml", "`quorate job apply`"),
        ("get pods", "`quorate job list`"),
        ("get nodes", "`quorate executor list`"),
        ("describe node one", "`quorate executor show`"),
        ("delete user ann", "`quorate user delete`"),
        ("job describe web", "`quorate job show`"),
        ("rollout undo deployment/web", "`quorate job rollback`"),
        ("logs web", "`quorate job logs`"),
        ("drain one", "`quorate executor drain`"),
        ("uncordon one", "`quorate executor undrain`"),
        ("job list -n prod", "`--limit`"),
        ("job show web -n prod", "no namespaces"),
        ("job logs web --previous", "`--attempts`"),
        // Docker and systemctl
        ("ps", "`quorate job list`"),
        ("compose up", "`quorate job apply`"),
        ("service ls", "`quorate job list`"),
        ("restart web", "`quorate job restart`"),
        ("status web", "`quorate job show ID`"),
        ("job submit -e A=1 -- true", "`--env`"),
        ("job submit --name a -- true", "`--id`"),
        ("job apply web.toml --wait", "`--watch`"),
        ("executor drain 1 --follow", "`--wait`"),
        ("-v", "`--version`"),
        // Files, plurals and typos
        ("web.toml", "`quorate job apply web.toml`"),
        ("job jobs/web.yaml", "`quorate job apply jobs/web.yaml`"),
        ("job submit web.toml", "`quorate job apply web.toml`"),
        ("jobs", "`quorate job list`"),
        ("members", "`quorate member list`"),
        ("node status", "`quorate executor list`"),
        ("job show web -o yaml", "`quorate job export`"),
        ("job list --verbose", "--state, --type, --limit"),
        ("kv get -x", "'-- -x'"),
        ("jobb", "`quorate job`?"),
        ("job lsit", "`quorate job list`?"),
        ("job submit --taks 1 -- true", "'--tasks'"),
        ("auth frobnicate", "enable, disable, status"),
    ] {
        let (_, error) = rejected(&mut root, line);
        assert!(error.contains(wanted), "`{line}` does not lead to {wanted}:\n{error}");
    }
}

#[test]
fn similar_letters_alone_suggest_nothing() {
    let mut root = definition();
    for (line, unwanted) in [
        ("put a b", "auth"),
        ("get a", "etcd"),
        ("kv set a b", "get"),
        ("user create ann", "grant"),
        ("column", "tip: a similar"),
        ("job list --selector a=b", "tip: a similar"),
        ("job check -deep web.toml", "--watch"),
        ("job list -short", "--endpoints"),
        ("job show -verbose web", "-- -v"),
        ("kv get a --keys-only", "--key <FILE>"),
        ("kv get a --consistency=s", "--count"),
        ("job show web --json", "-- --json"),
    ] {
        let (_, error) = rejected(&mut root, line);
        assert!(!error.contains(unwanted), "`{line}` suggests {unwanted}:\n{error}");
    }
}

#[test]
fn the_usage_line_names_the_whole_command_after_a_suggestion_is_dropped() {
    let arguments = ["kv", "get", "a", "--keys-only"].map(str::to_owned);
    let line = ["quorate"].into_iter().chain(arguments.iter().map(String::as_str));
    let mut error = definition().try_get_matches_from(line).unwrap_err();

    improve(&mut error, &definition(), &arguments);
    let text = error.render().to_string();
    assert!(text.contains("Usage: quorate kv get [OPTIONS] <KEY>"), "{text}");
}

/// Each command line that a pattern matches.
fn lines_of(pattern: &str) -> Vec<String> {
    pattern.split(' ').fold(vec![String::new()], |lines, choices| {
        let choices = choices.replace('*', "1");
        let longer = |line: &String| Vec::from_iter(choices.split('|').map(|it| format!("{line} {it}")));
        lines.iter().flat_map(longer).map(|line| line.trim_start().to_owned()).collect()
    })
}

#[test]
fn each_listed_guess_gets_its_advice_and_each_suggested_command_exists() {
    let mut root = definition();
    let mut wrong = Vec::new();

    for &(pattern, advice) in GUESSES {
        let tips = tips_of(&root, advice).unwrap_or_default();
        if let Advice::See(commands) = advice {
            assert_eq!(tips.len(), commands.split(", ").count(), "one of {commands} does not exist");
        }

        for line in lines_of(pattern) {
            let arguments = Vec::from_iter(line.split(' ').map(str::to_owned));
            let command = Typed::read(&root, &arguments).command;
            if let Advice::Say(sentence) = advice {
                assert_quoted_commands_exist(&root, sentence);
                let flags = sentence.split('`').skip(1).step_by(2).filter_map(|it| it.split(' ').next());
                for flag in
                    flags.filter(|it| it.starts_with('-') && *it != "--" && !command.has_subcommands())
                {
                    assert!(find_flag(&root, command, flag).is_some(), "`{line}` is told to use {flag}");
                }
            }

            let (found, _) = rejected(&mut root, &line);
            if found != tips {
                wrong.push(format!("{line}: {found:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "these guesses get other advice:\n{}", wrong.join("\n"));
}

#[test]
fn each_suggested_group_verb_and_flag_exists() {
    let root = definition();
    let verbs = || root.get_subcommands().flat_map(Command::get_subcommands);

    for (_, group) in NOUNS {
        assert!(root.find_subcommand(group).is_some_and(Command::has_subcommands), "{group}");
    }
    for verb in VERBS.iter().flat_map(|(_, meant)| meant.split('|')) {
        assert!(verbs().any(|it| it.get_name() == verb), "{verb}");
    }
    for flag in FLAGS.iter().flat_map(|(_, meant)| meant.split('|')).filter(|flag| *flag != "--version") {
        assert!(
            root.get_subcommands().chain(verbs()).any(|it| find_flag(&root, it, flag).is_some()),
            "{flag}"
        );
    }
}
