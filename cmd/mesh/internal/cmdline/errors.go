package cmdline

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
)

// FlagError converts a flag parsing error to a usage error. If the user misspells a subcommand, Cobra parses
// the flags against the parent command and reports an unknown flag. In that case FlagError reports the
// unknown subcommand instead.
func FlagError(a *cli.App, cmd *cobra.Command, err error) error {
	a.SetCommandName(cmd)
	if words := cmd.Flags().Args(); takesOnlySubcommands(cmd) && len(words) > 0 {
		return UnknownCommandError(cmd, words[0])
	}
	message := err.Error()
	if invalid := (*pflag.InvalidValueError)(nil); errors.As(err, &invalid) {
		if words := describeFlagValues(invalid.GetFlag().Value); words != "" {
			message = fmt.Sprintf("--%s %s: expected %s", invalid.GetFlag().Name, invalid.GetValue(), words)
		}
	}
	return &cli.ExitError{Code: cli.ExitUsage, Message: message, Hints: []string{suggestFlag(cmd, err)}}
}

// describeFlagValues prefers a flag's own description, because it may accept more than its type's name suggests.
func describeFlagValues(value pflag.Value) string {
	if custom, ok := value.(interface{ DescribeValues() string }); ok {
		return custom.DescribeValues()
	}
	return flagTypeDescriptions[value.Type()]
}

// flagTypeDescriptions describes the valid values of each pflag type, for error messages.
var flagTypeDescriptions = map[string]string{
	"int": "a whole number", "int64": "a whole number", "uint": "a whole number", "float64": "a number",
	"duration": "a duration, such as 30s or 2h", "bool": "true or false",
}

// TreatArgErrorsAsUsageErrors makes command and all its subcommands exit with cli.ExitUsage when given invalid
// arguments or an unknown subcommand.
func TreatArgErrorsAsUsageErrors(a *cli.App, command *cobra.Command) {
	if takesOnlySubcommands(command) {
		command.Args = func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				a.SetCommandName(cmd)
				return UnknownCommandError(cmd, args[0])
			}
			return nil
		}
		if !command.Runnable() {
			command.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		}
	} else if check := command.Args; check != nil {
		command.Args = func(cmd *cobra.Command, args []string) error {
			if err := check(cmd, args); err != nil {
				a.SetCommandName(cmd)
				return &cli.ExitError{Code: cli.ExitUsage, Message: rewordArgError(err.Error(), args), Hints: []string{suggestArgs(cmd, args), "usage: " + cmd.UseLine()}}
			}
			return nil
		}
	}
	for _, child := range command.Commands() {
		TreatArgErrorsAsUsageErrors(a, child)
	}
}

// takesOnlySubcommands reports whether any other argument of cmd is an unknown command.
func takesOnlySubcommands(cmd *cobra.Command) bool {
	return cmd.HasSubCommands() && !strings.Contains(cmd.Use, "[MODULE]")
}

// argCountPattern matches cobra's errors for too few or too many arguments.
var argCountPattern = regexp.MustCompile(`^(?:accepts|requires) .*?(\d+).* arg\(s\), .*received \d+$`)

// rewordArgError replaces cobra's argument errors with more readable ones.
func rewordArgError(message string, args []string) string {
	if len(args) > 0 && strings.HasPrefix(message, "unknown command") { // from cobra.NoArgs
		return fmt.Sprintf("unexpected argument %q: this command takes no arguments", args[0])
	}
	if least := argCountPattern.FindStringSubmatch(message); least == nil {
		return message
	} else if n, _ := strconv.Atoi(least[1]); len(args) < n {
		return "missing argument"
	}
	return fmt.Sprintf("unexpected argument %q", args[len(args)-1])
}

// UnknownCommandError reports an unknown subcommand and suggests similar names.
func UnknownCommandError(cmd *cobra.Command, name string) error {
	return &cli.ExitError{Code: cli.ExitUsage, Message: fmt.Sprintf("unknown command %q", name), Hints: []string{suggestCommand(cmd, name)}}
}

// FindSubcommand returns the child of parent that has the given name or alias, or nil.
func FindSubcommand(parent *cobra.Command, name string) *cobra.Command {
	i := slices.IndexFunc(parent.Commands(), func(cmd *cobra.Command) bool { return cmd.Name() == name || cmd.HasAlias(name) })
	if i < 0 {
		return nil
	}
	return parent.Commands()[i]
}
