package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// A DataChange deletes or replaces data. docs/reference/cli-conventions.md#confirmations lists the levels of risk.
type DataChange struct {
	Action    string // such as "delete the databases of shop"
	Name      string // of the data's owner
	Permanent bool   // there will be no restore point
}

// Confirm asks for the name if the change is permanent, and otherwise for yes or no. -y answers both.
func (c DataChange) Confirm(ctx context.Context, a *App) error {
	if !c.Permanent || a.Yes || !a.IsInteractive() {
		return a.Confirm(ctx, c.Action+"?")
	}
	typed, err := prompt(ctx, a, "this cannot be undone; to "+c.Action+", type "+c.Name+":")
	if err != nil {
		return err
	}
	if typed == "" || typed != c.Name {
		return declinedError()
	}
	return nil
}

// ConfirmOnTerminal asks before a protection is turned off. Scripts run such commands without -y.
func ConfirmOnTerminal(ctx context.Context, a *App, question string) error {
	if !a.IsInteractive() {
		return nil
	}
	return a.Confirm(ctx, question)
}

// ConfirmPlan prints the plan, unless the output is JSON, and asks for confirmation.
func (a *App) ConfirmPlan(ctx context.Context, printPlan func(), question string) error {
	if a.Output != "json" {
		printPlan()
	}
	return a.Confirm(ctx, question)
}

// IsInteractive reports whether standard input is a terminal.
func (a *App) IsInteractive() bool {
	file, ok := a.Stdin.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// Confirm prompts the user for yes or no, unless -y is set. It fails if there is no terminal.
func (a *App) Confirm(ctx context.Context, question string) error {
	if a.Yes {
		return nil
	}
	if !a.IsInteractive() {
		return &ExitError{
			Code: ExitUsage, Message: "cannot ask for confirmation: no terminal for the question: " + question,
			Hints: []string{"pass -y to skip the confirmation"}, Declined: true,
		}
	}
	answer, err := prompt(ctx, a, question+" [y/N]")
	if err != nil {
		return err
	}
	if !IsYes(answer) {
		return declinedError()
	}
	return nil
}

// ConfirmByName makes the user type a module's name, unless --confirm has it. -y does not replace that.
func (a *App) ConfirmByName(ctx context.Context, module, typed, action string) (err error) {
	if typed == "" && a.IsInteractive() {
		typed, err = prompt(ctx, a, "to "+action+", type "+module+":")
		if err != nil {
			return err
		}
	}
	if strings.TrimSpace(typed) != module {
		return &ExitError{Code: ExitUsage, Message: "nothing was changed", Hints: []string{"to " + action + ", pass --confirm " + module}, Declined: true}
	}
	return nil
}

// prompt prints a question after the name of the mesh that it concerns, and reads one line.
func prompt(ctx context.Context, a *App, question string) (string, error) {
	if a.meshName != "" {
		question = "[" + a.meshName + "] " + question
	}
	fmt.Fprint(a.Stderr, question+" ")
	answer, err := ReadWithTimeout(ctx, a, "an answer", func() (string, error) { return bufio.NewReader(a.Stdin).ReadString('\n') })
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	return strings.TrimSpace(answer), nil
}

func declinedError() error {
	return &ExitError{Code: ExitFailed, Message: "nothing was changed", Declined: true}
}

// IsYes reports whether the answer to a prompt is y or yes.
func IsYes(answer string) bool {
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}

// AddConfirmFlag adds --confirm, which replaces typing the module's name at a prompt.
func AddConfirmFlag(command *cobra.Command, typed *string) {
	command.Flags().StringVar(typed, "confirm", "", "the module's name, instead of typing it when asked")
}

// AcceptConfirmFlag lets --confirm with the first argument answer a command's question, as it does for mesh rm.
func (a *App) AcceptConfirmFlag(command *cobra.Command) *cobra.Command {
	typed := command.Flags().String("confirm", "", "repeat the name to skip the confirmation, like -y")
	command.PreRunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("confirm") {
			return nil
		}
		if *typed != args[0] {
			return UsageError("--confirm %q does not match %s; nothing was changed", *typed, args[0])
		}
		a.Yes = true
		return nil
	}
	return command
}

// ApplyChangeIfConfirmed asks the user to confirm, calls applyChange and prints a success message. An empty
// question skips the confirmation.
func (a *App) ApplyChangeIfConfirmed(
	cmd *cobra.Command, question string, applyChange func(context.Context, *apiclient.Client) error, format string, args ...any,
) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if question != "" {
			if err := a.Confirm(ctx, question); err != nil {
				return err
			}
		}
		if err := applyChange(ctx, client); err != nil {
			return err
		}
		return a.PrintDone(format, args...)
	})
}
