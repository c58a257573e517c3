package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// addSandboxFlag lets --sandbox replace a command's module. Its Args and RunE must be set; RunE then gets an empty first argument.
// check validates the arguments without the module.
func addSandboxFlag(cmd *cobra.Command, id *string, check cobra.PositionalArgs) {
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

func findSandbox(ctx context.Context, client *apiclient.Client, id string) (api.Sandbox, error) {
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

// explainSandboxEnd replaces the failure of a command if the end of its sandbox has caused it. id may be empty.
func explainSandboxEnd(ctx context.Context, client *apiclient.Client, id string, failure error) error {
	const exitKilled, exitConnectionLost = 137, 255 // from the container engine, and from ssh or mesh-vm
	exit, ok := errors.AsType[*exitError](failure)
	if !ok || id == "" {
		return failure
	}
	streamBroke := exit.code == exitUnreachable && exit.message != ""
	if !streamBroke && exit.code != exitKilled && exit.code != exitConnectionLost {
		return failure
	}
	ctx, cancel := context.WithTimeout(ctx, 10*sandboxEndDelay)
	defer cancel()
	for started := time.Now(); time.Since(started) < sandboxEndDelay; backoff.Sleep(ctx, 250*time.Millisecond) {
		s, err := findSandbox(ctx, client, id)
		if err != nil {
			break
		}
		if s.State == api.SandboxDeleted {
			ended := &exitError{code: exit.code, message: "sandbox " + id + " ended during the command: " + s.Message}
			if time.Until(s.Expires) < sandboxEndDelay {
				ended.hints = []string{"give the next one a longer --ttl, or run mesh sandbox extend in time"}
			}
			return ended
		}
	}
	return failure
}
