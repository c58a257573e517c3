package sandboxes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const maxExecSeconds = 600

func validateExec(in api.SandboxExecIn) error {
	switch {
	case len(in.Command) == 0 || in.Command[0] == "":
		return errors.New("command is required")
	case len(in.Input) > command.MaxInput:
		return fmt.Errorf("the input exceeds %d KiB; copy it with mesh cp", command.MaxInput>>10)
	case in.Seconds < 0:
		return errors.New("seconds must not be negative")
	}
	return nil
}

func enqueueExec(ctx context.Context, c *extension.MethodContext, in api.SandboxExecIn) (none api.CommandsOut, _ error) {
	s, err := FindReady(ctx, c, in.ID)
	if err != nil {
		return none, err
	}
	resource, seconds := vm.SandboxResource(s.Template, s.ID), min(cmp.Or(in.Seconds, maxExecSeconds), maxExecSeconds)
	id, err := c.Commands.Enqueue(ctx, c.Tx, extension.Command{
		Node: s.Node, Kind: command.Exec.Name, By: c.Caller.Name, NotAfter: c.Clock.Now().Add(time.Minute),
		Payload: command.ExecIn{Resource: s.Module + "/" + resource, Command: vm.ExecCommand(in.Dir, in.Command), Input: in.Input, Seconds: seconds},
	})
	if err != nil {
		return none, err
	}
	out := api.CommandsOut{Commands: []api.Command{{ID: id, Node: s.Node, Kind: command.Exec.Name, State: command.StatePending}}}
	return out, c.Events.Publish(ctx, c.Tx, extension.Event{
		Type: "resource.exec", Subject: extension.Resource{Type: "module", ID: s.Module},
		Data: map[string]any{"by": c.Caller.Name, "resource": resource, "node": s.Node, "program": fmt.Sprintf("%.200s", in.Command[0])},
	})
}
