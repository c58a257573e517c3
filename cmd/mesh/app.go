package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// app holds what every command shares: the streams and the global flags.
type app struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	getenv         func(string) string

	contextPath string
	output      string
	timeout     time.Duration
	yes         bool
	running     string // the command being run, for error messages
}

func (a *app) command() *cobra.Command {
	root := &cobra.Command{
		Use:           "mesh",
		Short:         "See, build and push what a mesh of machines runs",
		Long:          "See, build and push what a mesh of machines runs.\n\n" + exitHelp,
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       version,
	}
	flags := root.PersistentFlags()
	flags.StringVar(&a.contextPath, "context", "", "context file (default $MESH_CONTEXT, then ~/.config/mesh/context.json)")
	flags.StringVarP(&a.output, "output", "o", "table", "table or json (graph: text, dot, mermaid or json)")
	flags.DurationVar(&a.timeout, "timeout", 15*time.Minute, "how long to wait at most")
	flags.BoolVarP(&a.yes, "yes", "y", false, "do what is shown without asking")
	root.SetFlagErrorFunc(a.wrongFlag)
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		a.name(cmd)
		return a.checkOutput(cmd)
	}
	root.AddGroup(
		&cobra.Group{ID: "look", Title: "Look:"}, &cobra.Group{ID: "change", Title: "Change:"},
		&cobra.Group{ID: "machines", Title: "Machines:"}, &cobra.Group{ID: "modules", Title: "Modules:"},
		&cobra.Group{ID: "people", Title: "People:"})
	add := func(group string, commands ...*cobra.Command) {
		for _, command := range commands {
			command.GroupID = group
			root.AddCommand(command)
		}
	}
	add("look", a.statusCommand(), a.behindCommand(), a.planCommand(), a.whyCommand(), a.traceCommand(),
		a.buildsCommand(), a.graphCommand(), a.doctorCommand(), a.logsCommand(), a.eventsCommand(), a.auditCommand(), a.exportCommand(), a.capacityCommand())
	add("change", a.buildCommand(), a.assignCommand(), a.unassignCommand(), a.placeCommand(), a.reservationCommand(), a.pushCommand(), a.rollbackCommand(),
		a.promoteCommand(), a.applyCommand(), a.restartCommand(), a.execCommand(), a.volumeCommand(), a.secretCommand(), a.builderCommand(), a.registryCommand(), a.backupCommand(),
		a.rolloutCommand(), a.batchCommand(), a.webhookCommand(), a.callCommand())
	add("people", a.operatorCommand(), a.roleCommand(), a.tenantCommand(), a.quotaCommand())
	add("machines", a.nodeCommand(), a.poolCommand())
	add("modules", a.moduleCommand(), a.repoCommand(), a.schemaCommand())
	root.AddCommand(a.versionCommand())
	root.InitDefaultCompletionCmd()
	a.wrongUse(root)
	return root
}

// name notes which command complains.
func (a *app) name(cmd *cobra.Command) {
	a.running = strings.TrimSpace(strings.TrimPrefix(cmd.CommandPath(), "mesh"))
}

// wrongFlag complains of a flag. Flags are read before anything else, and those of a misspelt
// command are unknown to the one above it: then the command is what is wrong.
func (a *app) wrongFlag(cmd *cobra.Command, err error) error {
	a.name(cmd)
	if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
		return noCommand(cmd, words[0])
	}
	message := err.Error()
	if wrong := (*pflag.InvalidValueError)(nil); errors.As(err, &wrong) {
		if words := expected[wrong.GetFlag().Value.Type()]; words != "" {
			message = fmt.Sprintf("--%s %s: expected %s", wrong.GetFlag().Name, wrong.GetValue(), words)
		}
	}
	return &outcome{code: exitUsage, message: message, hints: []string{cmd.CommandPath() + " --help lists its flags"}}
}

// expected is what a flag of a type takes, in words.
var expected = map[string]string{
	"int": "a whole number", "int64": "a whole number", "uint": "a whole number", "float64": "a number",
	"duration": "a duration, as 30s or 2h", "bool": "true or false",
}

// outputs annotates a command that prints in other formats than a table or JSON: their names,
// the usual one first.
const outputs = "outputs"

func (a *app) checkOutput(cmd *cobra.Command) error {
	formats := []string{"table", "json"}
	if own := cmd.Annotations[outputs]; own != "" {
		formats = strings.Fields(own)
		if !cmd.Flags().Changed("output") {
			a.output = formats[0]
		}
	}
	if !slices.Contains(formats, a.output) {
		return usage("-o %s is not known here; use %s", a.output, strings.Join(formats, ", "))
	}
	return nil
}

// wrongUse makes cobra's own complaints about arguments exit 2 like our own. A command with
// subcommands takes nothing else.
func (a *app) wrongUse(command *cobra.Command) {
	if command.HasSubCommands() {
		command.Args = func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				a.name(cmd)
				return noCommand(cmd, args[0])
			}
			return nil
		}
		if !command.Runnable() {
			command.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		}
	} else if check := command.Args; check != nil {
		command.Args = func(cmd *cobra.Command, args []string) error {
			if err := check(cmd, args); err != nil {
				a.name(cmd)
				return &outcome{code: exitUsage, message: wrongArguments(err.Error(), args), hints: []string{"usage: " + cmd.UseLine()}}
			}
			return nil
		}
	}
	for _, child := range command.Commands() {
		a.wrongUse(child)
	}
}

// counted is how cobra says that there are too few arguments, or too many.
var counted = regexp.MustCompile(`^(?:accepts|requires) .*?(\d+).* arg\(s\), .*received \d+$`)

// wrongArguments says what cobra says of arguments as a person would.
func wrongArguments(message string, args []string) string {
	if len(args) > 0 && strings.HasPrefix(message, "unknown command") { // of one that has no commands
		return fmt.Sprintf("%q is too much: it takes no argument", args[0])
	}
	if least := counted.FindStringSubmatch(message); least == nil {
		return message
	} else if n, _ := strconv.Atoi(least[1]); len(args) < n {
		return "something is missing"
	}
	return fmt.Sprintf("%q is too much", args[len(args)-1])
}

// noCommand says that a command has no such subcommand, and which one is spelled like it.
func noCommand(cmd *cobra.Command, name string) error {
	cmd.SuggestionsMinimumDistance = 2
	hint := cmd.CommandPath() + " --help lists what there is"
	if like := cmd.SuggestionsFor(name); len(like) > 0 {
		hint = "did you mean " + cmd.CommandPath() + " " + strings.Join(like, ", or "+cmd.CommandPath()+" ") + "?"
	}
	return &outcome{code: exitUsage, message: fmt.Sprintf("no command %q", name), hints: []string{hint}}
}

// contextFile is the path of the context file: the one given, or where it usually is.
func (a *app) contextFile(given string) string {
	if given == "" {
		given = a.getenv("MESH_CONTEXT")
	}
	if given != "" {
		return given
	}
	config, err := os.UserConfigDir()
	if err != nil {
		config = "." // without a home it is not there either
	}
	return filepath.Join(config, "mesh", "context.json")
}

// client opens the context file. Every command that needs the controller begins with it.
func (a *app) client(ctx context.Context) (*apiclient.Client, error) {
	path := a.contextFile(a.contextPath)
	file, err := await(ctx, a, path, func() (apiclient.ContextFile, error) { return apiclient.ReadContext(path) })
	if errors.Is(err, os.ErrNotExist) {
		return nil, &outcome{code: exitFailed, message: "no context file at " + path,
			hints: []string{"mesh-genesis install writes one, and mesh operator add one for somebody else; name it with --context or MESH_CONTEXT"}}
	}
	if err != nil {
		return nil, err
	}
	client := apiclient.New(file).WithProxy(a.getenv)
	client.Patience = patience
	client.Waiting = func(why error) {
		fmt.Fprintf(a.stderr, "%s; waiting up to %s for it, as while it is replaced\n", firstLine(why.Error()), patience)
	}
	return client, nil
}

// ask opens the client, bounds ctx by --timeout, and calls fn.
func (a *app) ask(cmd *cobra.Command, fn func(ctx context.Context, client *apiclient.Client) error) error {
	client, err := a.client(cmd.Context())
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
	defer cancel()
	return fn(ctx, client)
}

// answered calls a method and shows what it answers, as JSON or through table.
func answered[In, Out any](a *app, cmd *cobra.Command, call api.Call[In, Out], in In, table func(Out)) error {
	return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
		out, err := call.Do(ctx, client, in)
		if err != nil {
			return err
		}
		return a.show(out, func() { table(out) })
	})
}

// patience is how long a controller may be away: a push that replaces the controller itself takes it
// away for a moment, and for longer where the new one does not start and the old one is put back.
const patience = 2 * time.Minute

// patiently repeats a question that changes nothing for as long as nobody answers it.
func (a *app) patiently(ctx context.Context, question func() error) error {
	for started := time.Now(); ; {
		err := question()
		gone := errors.Is(err, apiclient.ErrUnreachable)
		var problem *api.Error
		if errors.As(err, &problem) {
			gone = problem.Code == api.CodeUnavailable
		}
		if !gone || time.Since(started) > patience {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(300 * time.Millisecond):
		}
	}
}

// count is a number of things, in words.
func count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

// show prints an answer as JSON when asked to, else through table.
func (a *app) show(answer any, table func()) error {
	if a.output == "json" {
		encoder := json.NewEncoder(a.stdout)
		encoder.SetIndent("", "  ")
		return encoder.Encode(answer)
	}
	table()
	return nil
}

// did says that something was done, where the controller has nothing more to say.
func (a *app) did(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	return a.show(map[string]string{"done": text}, func() { fmt.Fprintln(a.stdout, text) })
}

// await gives what a read gives that may never end, as of a terminal or a pipe. It waits until it is
// interrupted, and no longer than --timeout; read goes on then, and may write to nothing of others.
func await[T any](ctx context.Context, a *app, what string, read func() (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	var value T
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		value, err = read()
	}()
	select {
	case <-done:
		return value, err
	case <-ctx.Done():
		var none T
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return none, &outcome{code: exitTimeout, message: "timed out waiting for " + what + "; nothing was changed"}
		}
		return none, ctx.Err()
	}
}

// offer shows what is about to be done, unless a program reads the output, and asks.
func (a *app) offer(ctx context.Context, plan func(), question string) error {
	if a.output != "json" {
		plan()
	}
	return a.confirm(ctx, question)
}

// interactive says whether there is a terminal to ask on.
func (a *app) interactive() bool {
	file, ok := a.stdin.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// confirm asks on a terminal; without one it refuses unless -y was given.
func (a *app) confirm(ctx context.Context, question string) error {
	if a.yes {
		return nil
	}
	if !a.interactive() {
		return &outcome{code: exitUsage, message: "there is no terminal to ask on", hints: []string{"-y does what is shown without asking"}, declined: true}
	}
	fmt.Fprintf(a.stderr, "%s [y/N] ", question)
	answer, err := await(ctx, a, "an answer", func() (string, error) { return bufio.NewReader(a.stdin).ReadString('\n') })
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if strings.ToLower(strings.TrimSpace(answer)) != "y" {
		return &outcome{code: exitFailed, message: "nothing was changed", declined: true}
	}
	return nil
}
