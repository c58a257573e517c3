package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/contexts"
	"github.com/mesh-control/mesh/cmd/mesh/internal/remote"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// ContextFile returns the path of the context file: flagValue if set, otherwise $MESH_CONTEXT, otherwise the
// default path.
func (a *App) ContextFile(flagValue string) string {
	return contexts.UserStore().Resolve(cmp.Or(flagValue, a.Getenv("MESH_CONTEXT")))
}

// NewAPIClient is like [apiclient.New], but tells the controller this CLI's protocol.
func NewAPIClient(file apiclient.ContextFile) *apiclient.Client {
	client := apiclient.New(file)
	client.UserAgent = api.UserAgentCLI + strconv.Itoa(schema.Protocol)
	return client
}

// NewClient returns a client for the controller named in the context file.
func (a *App) NewClient(ctx context.Context) (*apiclient.Client, error) {
	path := a.ContextFile(a.ContextPath)
	file, err := ReadWithTimeout(ctx, a, path, func() (apiclient.ContextFile, error) { return apiclient.ReadContext(path) })
	if errors.Is(err, os.ErrNotExist) {
		return nil, &ExitError{Code: ExitFailed, Message: "no context file at " + path,
			Hints: []string{"set --context or MESH_CONTEXT to a file written by mesh-genesis install or mesh operator add", "mesh setup USER@HOST installs a mesh, or connects to the one there"}}
	}
	if err != nil {
		return nil, err
	}
	a.meshName = contexts.UserStore().Describe(path, file)
	client := NewAPIClient(file).WithProxy(a.Getenv).WithContextPath(path)
	client.Patience, client.Fallback = ReconnectTimeout, a.sshFallback(file)
	client.Waiting = func(cause error) {
		fmt.Fprintf(a.Stderr, "%s; retrying for up to %s in case the controller is restarting\n", FirstLine(cause.Error()), ReconnectTimeout)
	}
	a.lastClient = client
	return client, nil
}

// WithClient calls fn with a controller client and a context limited by --timeout.
func (a *App) WithClient(cmd *cobra.Command, fn func(ctx context.Context, client *apiclient.Client) error) error {
	client, err := a.NewClient(cmd.Context())
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
	defer cancel()
	if slices.Contains(StatedCommands, a.commandName) {
		return a.warnOfReversals(ctx, client, func() error { return fn(ctx, client) })
	}
	return fn(ctx, client)
}

// CallAndPrint calls an API method and prints the response, as JSON with -o json and with printText
// otherwise.
func CallAndPrint[In, Out any](a *App, cmd *cobra.Command, call api.Call[In, Out], in In, printText func(Out)) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		return PrintCall(ctx, a, client, call, in, printText)
	})
}

// PrintCall is like CallAndPrint, for a caller that already has a client.
func PrintCall[In, Out any](ctx context.Context, a *App, client api.Caller, call api.Call[In, Out], in In, printText func(Out)) error {
	out, err := call.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.PrintResult(out, func() { printText(out) })
}

// ReconnectTimeout limits how long an unreachable controller is retried. A push that upgrades the controller
// causes a short outage, or a longer one if the new version fails and is rolled back.
const ReconnectTimeout = 2 * time.Minute

// RetryWhileUnavailable retries an idempotent request while the controller is unavailable, for up to
// ReconnectTimeout.
func (a *App) RetryWhileUnavailable(ctx context.Context, request func() error) error {
	for started := time.Now(); ; {
		err := request()
		unavailable := errors.Is(err, apiclient.ErrUnreachable)
		if problem, ok := errors.AsType[*api.Error](err); ok {
			unavailable = problem.Code == api.CodeUnavailable
		}
		if !unavailable || time.Since(started) > ReconnectTimeout {
			return err
		}
		if !backoff.Sleep(ctx, 300*time.Millisecond) {
			return err
		}
	}
}

// sshFallback returns the [apiclient.Client.Fallback] of a context that mesh setup has stored.
func (a *App) sshFallback(file apiclient.ContextFile) func(context.Context) (string, error) {
	if file.SSH == "" {
		return nil
	}
	tunnel := &remote.Forwarder{Port: file.ControllerPort, Connect: func(ctx context.Context) (*remote.Host, error) {
		fmt.Fprintf(a.Stderr, "note: no controller responds at %s; connecting through ssh %s\n", file.URL, file.SSH)
		host, err := remote.New(ctx, file.SSH)
		if err != nil {
			return nil, err
		}
		if !a.IsInteractive() { // ssh would prompt on /dev/tty, and a script would wait forever
			host.DisablePrompts()
		}
		return host, nil
	}}
	return tunnel.Address
}

// ListAllModules returns all pages of a module overview as one.
func ListAllModules(ctx context.Context, client api.Caller, in api.ModuleOverviewIn) (api.ModuleOverviewOut, error) {
	modules := []api.ModuleSummary{}
	for in.Limit = api.MaxPageSize; ; in.Offset = len(modules) {
		out, err := api.ModuleOverview.Do(ctx, client, in)
		if err != nil {
			return out, err
		}
		if modules = append(modules, out.Modules...); len(out.Modules) == 0 || len(modules) >= out.Total {
			out.Modules = modules
			return out, nil
		}
	}
}
