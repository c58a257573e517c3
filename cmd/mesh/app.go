package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/cmd/mesh/internal/contexts"
	"github.com/mesh-control/mesh/internal/backoff"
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
	commandName string // the command being run, for error messages
	meshName    string // the mesh of the last client, for prompts

	warnedOfSlowPoll bool
}

func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "mesh",
		Short:         "Inspect, build and deploy the modules that run on a mesh of machines",
		Long:          "Inspect, build and deploy the modules that run on a mesh of machines.\n\n" + exitHelp,
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       version,
	}
	flags := root.PersistentFlags()
	flags.StringVar(&a.contextPath, "context", "",
		"context file, or name from 'mesh setup' (default: $MESH_CONTEXT, ~/.config/mesh/context.json, or the first mesh that you set up)")
	flags.StringVarP(&a.output, "output", "o", "table", "output format: table or json; 'mesh graph' accepts text, dot, mermaid or json")
	flags.DurationVar(&a.timeout, "timeout", 15*time.Minute, "maximum time to wait for the command to finish")
	flags.BoolVarP(&a.yes, "yes", "y", false, "skip confirmation prompts")
	root.SetFlagErrorFunc(a.flagError)
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		a.setCommandName(cmd)
		return a.checkOutputFormat(cmd)
	}
	root.AddGroup(
		&cobra.Group{ID: "loop", Title: "The loop, and its short forms:"},
		&cobra.Group{ID: "look", Title: "Inspect:"}, &cobra.Group{ID: "change", Title: "Change a module:"},
		&cobra.Group{ID: "data", Title: "Data:"}, &cobra.Group{ID: "fleet", Title: "Fleet:"}, &cobra.Group{ID: "services", Title: "The mesh's services:"},
		&cobra.Group{ID: "machines", Title: "Machines:"}, &cobra.Group{ID: "modules", Title: "Modules:"},
		&cobra.Group{ID: "people", Title: "Access control:"})
	add := func(group string, commands ...*cobra.Command) {
		for _, command := range commands {
			command.GroupID = group
			root.AddCommand(command)
		}
	}
	add("loop", a.repoCommand(), a.behindCommand(), a.buildCommand(), a.planCommand(), a.pushCommand(), a.launchCommand(), a.deployCommand())
	add("look", a.statusCommand(), a.psCommand(), a.dashboardCommand(), a.whyCommand(), a.traceCommand(),
		a.buildsCommand(), a.graphCommand(), a.doctorCommand(), a.logsCommand(), a.eventsCommand(),
		a.auditCommand(), a.topCommand(), a.monitoringCommand(), a.releaseHistoryCommand())
	add("change", a.cancelCommand(), a.scaleCommand(), a.stopCommand(), a.startCommand(), a.rollbackCommand(),
		a.restartCommand(), a.execCommand(), a.portForwardCommand(), a.runJobCommand(), a.jobCommand(),
		a.configCommand(), a.domainCommand(), a.removeCommand(), a.secretCommand(), a.routeCommand())
	add("data", a.backupCommand(), a.copyCommand(), a.databaseCommand(), a.moveCommand(), a.volumeCommand())
	add("fleet", a.applyCommand(), a.exportCommand(), a.assignCommand(), a.unassignCommand(), a.placeCommand(), a.reservationCommand(),
		a.capacityCommand(), a.promoteCommand(), a.rolloutCommand(), a.batchCommand())
	add("services", a.builderCommand(), a.certCommand(), a.registryCommand(), a.webhookCommand(), a.newCallAPIMethodCommand())
	add("people", a.operatorCommand(), a.roleCommand(), a.sessionCommand(), a.oidcCommand(), a.tenantCommand(), a.quotaCommand())
	add("machines", a.setupCommand(), a.nodeCommand(), a.controlPlaneCommand(), a.pluginCommand(), a.poolCommand(), a.networkCommand())
	add("machines", a.vmCommands()...)
	add("machines", a.bareMetalCommands()...)
	add("modules", a.moduleCommand(), a.envCommand(), a.schemaCommand())
	root.AddCommand(a.versionCommand())
	root.InitDefaultCompletionCmd()
	addShortHelp(root)
	refuseSecretValueInArgs(root)
	a.defaultToLocalModule(root)
	a.treatArgErrorsAsUsageErrors(root)
	return root
}

// setCommandName records the command name that prefixes error messages.
func (a *app) setCommandName(cmd *cobra.Command) {
	a.commandName = strings.TrimSpace(strings.TrimPrefix(cmd.CommandPath(), "mesh"))
}

// flagError converts a flag parsing error to a usage error. If the user misspells a subcommand, Cobra parses
// the flags against the parent command and reports an unknown flag. In that case flagError reports the
// unknown subcommand instead.
func (a *app) flagError(cmd *cobra.Command, err error) error {
	a.setCommandName(cmd)
	if words := cmd.Flags().Args(); takesOnlySubcommands(cmd) && len(words) > 0 {
		return unknownCommandError(cmd, words[0])
	}
	message := err.Error()
	if invalid := (*pflag.InvalidValueError)(nil); errors.As(err, &invalid) {
		if words := describeFlagValues(invalid.GetFlag().Value); words != "" {
			message = fmt.Sprintf("--%s %s: expected %s", invalid.GetFlag().Name, invalid.GetValue(), words)
		}
	}
	return &exitError{code: exitUsage, message: message, hints: []string{suggestFlag(cmd, err)}}
}

// describeFlagValues prefers a flag's own description, because it may accept more than its type's name suggests.
func describeFlagValues(value pflag.Value) string {
	if custom, ok := value.(interface{ describeValues() string }); ok {
		return custom.describeValues()
	}
	return flagTypeDescriptions[value.Type()]
}

// flagTypeDescriptions describes the valid values of each pflag type, for error messages.
var flagTypeDescriptions = map[string]string{
	"int": "a whole number", "int64": "a whole number", "uint": "a whole number", "float64": "a number",
	"duration": "a duration, such as 30s or 2h", "bool": "true or false",
}

// outputFormatsAnnotation marks a command whose output formats are not just table and JSON. Its value lists
// the formats, separated by spaces, with the default first.
const outputFormatsAnnotation = "outputs"

func (a *app) checkOutputFormat(cmd *cobra.Command) error {
	formats := []string{"table", "json"}
	if flag := cmd.Flag("output"); flag != cmd.Root().Flag("output") && slices.Contains(formats, flag.Value.String()) {
		fmt.Fprintf(a.stderr, "warning: for %s, -o names a file and not a format; it writes ./%s\n", cmd.CommandPath(), flag.Value)
	}
	if custom := cmd.Annotations[outputFormatsAnnotation]; custom != "" {
		formats = strings.Fields(custom)
		if !cmd.Flags().Changed("output") {
			a.output = formats[0]
		}
	}
	if !slices.Contains(formats, a.output) {
		return usageError("unsupported output format %s; use one of: %s", a.output, strings.Join(formats, ", "))
	}
	return nil
}

// treatArgErrorsAsUsageErrors makes command and all its subcommands exit with exitUsage when given invalid
// arguments or an unknown subcommand.
func (a *app) treatArgErrorsAsUsageErrors(command *cobra.Command) {
	if takesOnlySubcommands(command) {
		command.Args = func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				a.setCommandName(cmd)
				return unknownCommandError(cmd, args[0])
			}
			return nil
		}
		if !command.Runnable() {
			command.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		}
	} else if check := command.Args; check != nil {
		command.Args = func(cmd *cobra.Command, args []string) error {
			if err := check(cmd, args); err != nil {
				a.setCommandName(cmd)
				return &exitError{code: exitUsage, message: rewordArgError(err.Error(), args), hints: []string{suggestArgs(cmd, args), "usage: " + cmd.UseLine()}}
			}
			return nil
		}
	}
	for _, child := range command.Commands() {
		a.treatArgErrorsAsUsageErrors(child)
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

// unknownCommandError reports an unknown subcommand and suggests similar names.
func unknownCommandError(cmd *cobra.Command, name string) error {
	return &exitError{code: exitUsage, message: fmt.Sprintf("unknown command %q", name), hints: []string{suggestCommand(cmd, name)}}
}

// contextFile returns the path of the context file: flagValue if set, otherwise $MESH_CONTEXT, otherwise the
// default path.
func (a *app) contextFile(flagValue string) string {
	return contexts.UserStore().Resolve(cmp.Or(flagValue, a.getenv("MESH_CONTEXT")))
}

// newClient returns a client for the controller named in the context file.
func (a *app) newClient(ctx context.Context) (*apiclient.Client, error) {
	path := a.contextFile(a.contextPath)
	file, err := readWithTimeout(ctx, a, path, func() (apiclient.ContextFile, error) { return apiclient.ReadContext(path) })
	if errors.Is(err, os.ErrNotExist) {
		return nil, &exitError{code: exitFailed, message: "no context file at " + path,
			hints: []string{"set --context or MESH_CONTEXT to a file written by mesh-genesis install or mesh operator add", "mesh setup USER@HOST installs a mesh, or connects to the one there"}}
	}
	if err != nil {
		return nil, err
	}
	a.meshName = contexts.UserStore().Describe(path, file)
	client := apiclient.New(file).WithProxy(a.getenv).WithContextPath(path)
	client.Patience, client.Fallback = reconnectTimeout, a.sshFallback(file)
	client.Waiting = func(cause error) {
		fmt.Fprintf(a.stderr, "%s; retrying for up to %s in case the controller is restarting\n", firstLine(cause.Error()), reconnectTimeout)
	}
	return client, nil
}

// withClient calls fn with a controller client and a context limited by --timeout.
func (a *app) withClient(cmd *cobra.Command, fn func(ctx context.Context, client *apiclient.Client) error) error {
	client, err := a.newClient(cmd.Context())
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), a.timeout)
	defer cancel()
	if slices.Contains(statedCommands, a.commandName) {
		return a.warnOfReversals(ctx, client, func() error { return fn(ctx, client) })
	}
	return fn(ctx, client)
}

// callAndPrint calls an API method and prints the response, as JSON with -o json and with printText
// otherwise.
func callAndPrint[In, Out any](a *app, cmd *cobra.Command, call api.Call[In, Out], in In, printText func(Out)) error {
	return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		return printCall(ctx, a, client, call, in, printText)
	})
}

// printCall is like callAndPrint, for a caller that already has a client.
func printCall[In, Out any](ctx context.Context, a *app, client api.Caller, call api.Call[In, Out], in In, printText func(Out)) error {
	out, err := call.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.printResult(out, func() { printText(out) })
}

// reconnectTimeout limits how long an unreachable controller is retried. A push that upgrades the controller
// causes a short outage, or a longer one if the new version fails and is rolled back.
const reconnectTimeout = 2 * time.Minute

// retryWhileUnavailable retries an idempotent request while the controller is unavailable, for up to
// reconnectTimeout.
func (a *app) retryWhileUnavailable(ctx context.Context, request func() error) error {
	for started := time.Now(); ; {
		err := request()
		unavailable := errors.Is(err, apiclient.ErrUnreachable)
		var problem *api.Error
		if errors.As(err, &problem) {
			unavailable = problem.Code == api.CodeUnavailable
		}
		if !unavailable || time.Since(started) > reconnectTimeout {
			return err
		}
		if !backoff.Sleep(ctx, 300*time.Millisecond) {
			return err
		}
	}
}

// pluralize formats a count with its noun, such as "1 node" or "2 nodes".
func pluralize(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// printResult prints result as JSON if -o json is set, and calls printText otherwise.
func (a *app) printResult(result any, printText func()) error {
	if a.output == "json" {
		encoder := json.NewEncoder(a.stdout)
		encoder.SetIndent("", "  ")
		return encoder.Encode(result)
	}
	printText()
	return nil
}

// printDone prints a success message for an operation whose response has no content.
func (a *app) printDone(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	return a.printResult(map[string]string{"done": text}, func() { fmt.Fprintln(a.stdout, text) })
}

// readWithTimeout waits for the read callback, which may block forever on a terminal or pipe. It gives up
// when ctx is cancelled or --timeout expires. The callback then keeps running in the background, so it must
// not write to shared state.
func readWithTimeout[T any](ctx context.Context, a *app, description string, read func() (T, error)) (T, error) {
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
			return none, &exitError{code: exitTimeout, message: "timed out waiting for " + description + "; nothing was changed"}
		}
		return none, ctx.Err()
	}
}
