package workload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// AddSandboxFlag lets --sandbox replace a command's module. Its Args and RunE must be set; RunE then gets an empty first argument.
// check validates the arguments without the module.
func AddSandboxFlag(cmd *cobra.Command, id *string, check cobra.PositionalArgs) {
	cmd.Flags().StringVar(id, "sandbox", "", "`ID` of a sandbox, instead of a module")
	cmd.MarkFlagsMutuallyExclusive("sandbox", "node")
	checkWithModule, run := cmd.Args, cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case !cmd.Flags().Changed("sandbox"):
			return checkWithModule(cmd, args)
		case *id == "":
			return errors.New("the ID of the sandbox is empty")
		}
		return check(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *id != "" {
			args = append([]string{""}, args...)
		}
		return run(cmd, args)
	}
}

// FindSandbox returns the sandbox with the given ID.
func FindSandbox(ctx context.Context, client *apiclient.Client, id string) (api.Sandbox, error) {
	out, err := api.SandboxList.Do(ctx, client, api.SandboxListIn{ID: id})
	if err != nil {
		return api.Sandbox{}, err
	}
	if len(out.Sandboxes) == 0 {
		return api.Sandbox{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no sandbox %.80q", id), Remedy: "mesh sandbox ls"}
	}
	return out.Sandboxes[0], nil
}

// sandboxEndDelay is how long a node may take to report that a sandbox has ended.
const sandboxEndDelay = 3 * time.Second

// ExplainSandboxEnd replaces the failure of a command if the end of its sandbox has caused it. id may be empty.
func ExplainSandboxEnd(ctx context.Context, client *apiclient.Client, id string, failure error) error {
	const exitKilled, exitConnectionLost = 137, 255 // from the container engine, and from ssh or mesh-vm
	exit, ok := errors.AsType[*cli.ExitError](failure)
	if !ok || id == "" {
		return failure
	}
	streamBroke := exit.Code == cli.ExitUnreachable && exit.Message != ""
	if !streamBroke && exit.Code != exitKilled && exit.Code != exitConnectionLost {
		return failure
	}
	ctx, cancel := context.WithTimeout(ctx, 10*sandboxEndDelay)
	defer cancel()
	for started := time.Now(); time.Since(started) < sandboxEndDelay; backoff.Sleep(ctx, 250*time.Millisecond) {
		s, err := FindSandbox(ctx, client, id)
		if err != nil {
			break
		}
		if s.State == api.SandboxDeleted {
			ended := &cli.ExitError{Code: exit.Code, Message: "sandbox " + id + " ended during the command: " + s.Message}
			if time.Until(s.Expires) < sandboxEndDelay {
				ended.Hints = []string{"give the next one a longer --ttl, or run mesh sandbox extend in time"}
			}
			return ended
		}
	}
	return failure
}
