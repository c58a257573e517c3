package main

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
)

// A dataChange deletes or replaces data. docs/reference/cli-conventions.md#confirmations lists the levels of risk.
type dataChange struct {
	action    string // such as "delete the databases of shop"
	name      string // of the data's owner
	permanent bool   // there will be no restore point
}

// confirm asks for the name if the change is permanent, and otherwise for yes or no. -y answers both.
func (c dataChange) confirm(ctx context.Context, a *app) error {
	if !c.permanent || a.yes || !a.isInteractive() {
		return a.confirm(ctx, c.action+"?")
	}
	typed, err := prompt(ctx, a, "this cannot be undone; to "+c.action+", type "+c.name+":")
	if err != nil {
		return err
	}
	if typed == "" || typed != c.name {
		return declinedError()
	}
	return nil
}

// confirmOnTerminal asks before a protection is turned off. Scripts run such commands without -y.
func confirmOnTerminal(ctx context.Context, a *app, question string) error {
	if !a.isInteractive() {
		return nil
	}
	return a.confirm(ctx, question)
}

// confirmPlan prints the plan, unless the output is JSON, and asks for confirmation.
func (a *app) confirmPlan(ctx context.Context, printPlan func(), question string) error {
	if a.output != "json" {
		printPlan()
	}
	return a.confirm(ctx, question)
}

// isInteractive reports whether standard input is a terminal.
func (a *app) isInteractive() bool {
	file, ok := a.stdin.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// confirm prompts the user for yes or no, unless -y is set. It fails if there is no terminal.
func (a *app) confirm(ctx context.Context, question string) error {
	if a.yes {
		return nil
	}
	if !a.isInteractive() {
		return &exitError{
			code: exitUsage, message: "cannot ask for confirmation: no terminal for the question: " + question,
			hints: []string{"pass -y to skip the confirmation"}, declined: true,
		}
	}
	answer, err := prompt(ctx, a, question+" [y/N]")
	if err != nil {
		return err
	}
	if !isYes(answer) {
		return declinedError()
	}
	return nil
}

// confirmByName makes the user type a module's name, unless --confirm has it. -y does not replace that.
func (a *app) confirmByName(ctx context.Context, module, typed, action string) (err error) {
	if typed == "" && a.isInteractive() {
		typed, err = prompt(ctx, a, "to "+action+", type "+module+":")
		if err != nil {
			return err
		}
	}
	if strings.TrimSpace(typed) != module {
		return &exitError{code: exitUsage, message: "nothing was changed", hints: []string{"to " + action + ", pass --confirm " + module}, declined: true}
	}
	return nil
}

// prompt prints a question after the name of the mesh that it concerns, and reads one line.
func prompt(ctx context.Context, a *app, question string) (string, error) {
	if a.meshName != "" {
		question = "[" + a.meshName + "] " + question
	}
	fmt.Fprint(a.stderr, question+" ")
	answer, err := readWithTimeout(ctx, a, "an answer", func() (string, error) { return bufio.NewReader(a.stdin).ReadString('\n') })
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	return strings.TrimSpace(answer), nil
}

func declinedError() error {
	return &exitError{code: exitFailed, message: "nothing was changed", declined: true}
}

func isYes(answer string) bool {
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}

func addConfirmFlag(command *cobra.Command, typed *string) {
	command.Flags().StringVar(typed, "confirm", "", "the module's name, instead of typing it when asked")
}

// acceptConfirmFlag lets --confirm with the first argument answer a command's question, as it does for mesh rm.
func (a *app) acceptConfirmFlag(command *cobra.Command) *cobra.Command {
	typed := command.Flags().String("confirm", "", "repeat the name to skip the confirmation, like -y")
	command.PreRunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("confirm") {
			return nil
		}
		if *typed != args[0] {
			return usageError("--confirm %q does not match %s; nothing was changed", *typed, args[0])
		}
		a.yes = true
		return nil
	}
	return command
}
