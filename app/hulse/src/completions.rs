//! `hulse completions`. Its scripts complete commands and options themselves, and call it for names.

use crate::admin::names::{Kind, candidates};
use crate::context::Contexts;
use crate::endpoint::BrokerOptions;
use crate::escape::is_unsafe;
use crate::exit;
use clap::{Arg, Args, Command, Parser};
use clap_complete::Shell;
use std::process::ExitCode;
use std::sync::mpsc;
use std::time::Duration;

/// How long a key press waits for the broker.
const PATIENCE: Duration = Duration::from_secs(3);

/// These begin the function `_hulse`. The command fails unless the word is a name.
const BASH: &str = r#"
    local names name
    if names=$("${COMP_WORDS[0]}" completions bash -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null); then
        COMPREPLY=()
        while IFS= read -r name; do
            [[ -z $name || ${COMP_WORDS[COMP_CWORD]} == [\"\']* ]] || printf -v name %q "$name"
            [[ -z $name ]] || COMPREPLY+=("$name")
        done <<<"$names"
        compopt +o default +o bashdefault 2>/dev/null
        [[ ${COMPREPLY[0]} != */ ]] || compopt -o nospace 2>/dev/null
        return 0
    fi"#;
const ZSH: &str = r#"
    local names
    if names=$(${words[1]} completions zsh -- "${(@Q)words[2,CURRENT-1]}" "${(Q)PREFIX}" 2>/dev/null); then
        compadd -- ${${(f)names}:#*/}
        compadd -S '' -- ${(M)${(f)names}:#*/}
        return
    fi"#;

const FISH: &str = r#"
function __hulse_names
    set -l words (commandline -opc)
    $words[1] completions fish -- $words[2..] "$(commandline -ct | string unescape)" 2>/dev/null
end
complete -c hulse -n 'set -g __hulse_found (__hulse_names)' -f -a '$__hulse_found'
complete -c hulse -n 'set -g __hulse_found (__hulse_names)' -l context -l topic -l subscription -s s -x -a '$__hulse_found'
"#;

#[derive(Args)]
pub struct Arguments {
    /// The shell
    shell: Shell,
    /// Print the names that complete the last of these words instead
    #[arg(last = true, hide = true)]
    words: Vec<String>,
}

pub fn run(mut program: Command, Arguments { shell, words }: &Arguments) -> ExitCode {
    if !words.is_empty() {
        program.build();
        return match names(&program, words, *shell) {
            Some(names) => exit::print_text(&names.join("\n")),
            None => ExitCode::from(exit::FAILED),
        };
    }
    // Generating straight to stdout would panic on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(*shell, &mut program, "hulse", &mut script);
    let (script, start) = (String::from_utf8_lossy(&script), "_hulse() {");
    let script = match shell {
        Shell::Bash => script.replacen(start, &[start, BASH].concat(), 1),
        Shell::Zsh => script.replacen(start, &[start, ZSH].concat(), 1),
        Shell::Fish => script.into_owned() + FISH,
        _ => script.into_owned(),
    };
    exit::print_text(script.trim_end())
}

/// `None` unless the last word is a name.
fn names(program: &Command, given: &[String], shell: Shell) -> Option<Vec<String>> {
    let words = if shell == Shell::Bash {
        rejoin(given)
    } else {
        given.to_vec()
    };
    let (word, before) = words.split_last()?;
    let line = Line::read(program, before);
    let (argument, word) = match word.split_once('=').filter(|_| word.starts_with('-')) {
        Some((option, value)) => (line.option(option)?, value),
        None if word.starts_with('-') => return None,
        None => (line.next()?, word.as_str()),
    };
    let kind = match argument.get_id().as_str() {
        "context" => None,
        "name" if line.path.first() == Some(&"contexts") => None,
        "tenant" => Some(Kind::Tenant),
        "namespace" => Some(Kind::Namespace),
        "topic" | "topics" => Some(Kind::Topic),
        "target" => Some(Kind::NamespaceOrTopic),
        "policy" => Some(Kind::Policy),
        "subscription" => Some(Kind::SubscriptionOf(line.value_of("topic")?.to_owned())),
        _ => return None,
    };
    let mut all = match kind {
        Some(kind) => ask(kind, word.to_owned(), line.broker()?),
        None => Contexts::of_user().names(),
    };
    all.retain(|it| it.starts_with(word) && !it.contains(is_unsafe));
    let whole = words.last()?;
    let option = &whole[..whole.len() - word.len()];
    // What the shell keeps: bash up to the last separator, and fish the option.
    let kept = match shell {
        Shell::Bash => whole.rfind([':', '=']).map_or(0, |at| at + 1),
        Shell::Fish => option.len(),
        _ => 0,
    };
    Some(
        all.iter()
            .map(|it| format!("{option}{it}")[kept..].to_owned())
            .collect(),
    )
}

fn ask(kind: Kind, word: String, broker: BrokerOptions) -> Vec<String> {
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(candidates(&kind, &word, &broker)));
    receiver.recv_timeout(PATIENCE).unwrap_or_default()
}

/// Bash splits words at `:` and `=`, and leaves their quoting.
fn rejoin(words: &[String]) -> Vec<String> {
    let (mut all, mut is_open) = (Vec::<String>::new(), false);
    for word in words {
        let is_separator = !word.is_empty() && word.chars().all(|it| ":=".contains(it));
        let word = word.replace(['\\', '\'', '"'], "");
        match all.last_mut().filter(|_| is_open || is_separator) {
            Some(last) => *last += &word,
            None => all.push(word),
        }
        is_open = is_separator;
    }
    all
}

/// An unfinished command line.
struct Line<'a> {
    command: &'a Command,
    /// The names of its subcommands.
    path: Vec<&'a str>,
    values: Vec<(&'a Arg, &'a str)>,
    /// The option that lacks its value.
    open: Option<&'a Arg>,
}

impl<'a> Line<'a> {
    fn read(command: &'a Command, words: &'a [String]) -> Line<'a> {
        let mut line = Line {
            command,
            path: Vec::new(),
            values: Vec::new(),
            open: None,
        };
        for word in words {
            if let Some(option) = line.open.take() {
                line.values.push((option, word));
            } else if word.starts_with('-') {
                let (name, value) = word
                    .split_once('=')
                    .map_or((&**word, None), |(name, it)| (name, Some(it)));
                match (line.option(name), value) {
                    (Some(option), None) if option.get_action().takes_values() => {
                        line.open = Some(option)
                    }
                    (Some(option), value) => line.values.push((option, value.unwrap_or_default())),
                    (None, _) => {}
                }
            } else if let Some(command) = line.command.find_subcommand(word) {
                line.command = command;
                line.path.push(command.get_name());
            } else if let Some(argument) = line.next() {
                line.values.push((argument, word));
            }
        }
        line
    }

    fn option(&self, word: &str) -> Option<&'a Arg> {
        self.command
            .get_arguments()
            .find(|it| match word.strip_prefix("--") {
                Some(long) => it.get_long() == Some(long),
                None => it
                    .get_short()
                    .is_some_and(|short| word == format!("-{short}")),
            })
    }

    /// The argument that the next word would be.
    fn next(&self) -> Option<&'a Arg> {
        let taken = self
            .values
            .iter()
            .filter(|(it, _)| it.is_positional())
            .count();
        self.open
            .or_else(|| self.command.get_positionals().nth(taken))
    }

    fn value_of(&self, id: &str) -> Option<&'a str> {
        Some(self.values.iter().find(|(it, _)| it.get_id() == id)?.1)
    }

    /// The broker that its options name.
    fn broker(&self) -> Option<BrokerOptions> {
        #[derive(Parser)]
        struct Parsed {
            #[command(flatten)]
            broker: BrokerOptions,
        }
        let known = BrokerOptions::augment_args(Command::new(""));
        let given = self.values.iter().filter_map(|(argument, value)| {
            let long = known
                .get_arguments()
                .find(|it| it.get_id() == argument.get_id())?
                .get_long()?;
            Some(match argument.get_action().takes_values() {
                true => format!("--{long}={value}"),
                false => format!("--{long}"),
            })
        });
        Some(
            Parsed::try_parse_from([String::new()].into_iter().chain(given))
                .ok()?
                .broker,
        )
    }
}
