package manual

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// verbs lists the words that may start a command's summary. Add any other imperative verb as needed.
var verbs = strings.Fields(`
	Add Allow Apply Approve Assemble Assign Back Block Build Call Cancel Change Check Close Configure Convert Copy
	Cordon Create Delete Deploy Disconnect End Exclude Explain Export Forward Generate Grant Import Include
	Initialise Inspect Install Join Kill List Manage Move Open Pause Pin Poll Print Read Recover Regenerate Release Remove
	Renew Replace Reserve Restart Restore Resume Retry Revoke Roll Run Save Schedule Send Serve Set Show Simulate
	Start Stop Store Suggest Suspend Trace Upgrade Use Verify Watch Write`)

// CheckHelp checks the help text of a command tree, without running any command. Every summary must start
// with a verb. Every runnable command must have an example. Examples must use valid commands, flags and
// arguments.
//
// newRoot must return a new command tree on each call, because parsing an example sets flags.
func CheckHelp(t *testing.T, newRoot func() *cobra.Command) {
	t.Helper()
	if err := validateHelp(newRoot(), newRoot); err != nil {
		t.Error(err)
	}
}

// validateHelp returns all problems in the help of command and its subcommands.
func validateHelp(command *cobra.Command, newRoot func() *cobra.Command) error {
	var problems []error
	path := command.CommandPath()
	if first, _, _ := strings.Cut(command.Short, " "); !slices.Contains(verbs, strings.TrimSuffix(first, ",")) {
		problems = append(problems, fmt.Errorf("command `%s`: summary %q does not start with a verb listed in internal/test/manual", path, command.Short))
	}
	hasExample := false
	for line := range strings.Lines(command.Example) {
		words := shellWords(line)
		if len(words) == 0 || words[0] != command.Root().Name() {
			continue // the example line is a comment or runs another program
		}
		invoked, err := parseExampleCommandLine(newRoot(), words[1:])
		if err != nil {
			problems = append(problems, fmt.Errorf("command `%s`: invalid example %q: %w", path, strings.TrimSpace(line), err))
		} else if invoked.CommandPath() == path {
			hasExample = true
		}
	}
	if isRunnable(command) && !hasExample {
		problems = append(problems, fmt.Errorf("command `%s` has no valid example in its help", path))
	}
	for _, child := range command.Commands() {
		if isDocumented(child) {
			problems = append(problems, validateHelp(child, newRoot))
		}
	}
	return errors.Join(problems...)
}

// parseExampleCommandLine checks the flags and arguments of a help example without running it, and returns
// the subcommand that it would run.
func parseExampleCommandLine(root *cobra.Command, args []string) (*cobra.Command, error) {
	command, rest, err := root.Find(args)
	if err != nil {
		return nil, err
	}
	if !isRunnable(command) {
		return nil, fmt.Errorf("missing or unknown command after %q", command.CommandPath())
	}
	if err := command.ParseFlags(rest); err != nil {
		return nil, err
	}
	return command, errors.Join(command.ValidateArgs(command.Flags().Args()), command.ValidateRequiredFlags())
}

var shellWord = regexp.MustCompile(`"[^"]*"|'[^']*'|\S+`)

// shellWords splits a line up to the first redirection, pipe or comment. Quotes must enclose whole words.
func shellWords(line string) []string {
	var words []string
	for _, word := range shellWord.FindAllString(line, -1) {
		if strings.ContainsAny(word[:1], "<>|#") {
			break
		}
		words = append(words, strings.Trim(word, `"'`))
	}
	return words
}
