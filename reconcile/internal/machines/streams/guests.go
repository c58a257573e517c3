package streams

import (
	"context"
	"errors"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/machines/dispatch"
)

// readVMConfig returns the zero value if the resource is not a VM.
func readVMConfig(ctx context.Context, q extension.Queryer, node, resource string) (vm.Config, error) {
	declared, err := dispatch.DeclaredResource(ctx, q, node, resource)
	if err != nil {
		return vm.Config{}, err
	}
	config, _ := vm.ConfigOf(declared)
	return config, nil
}

// needsAgent reports whether QEMU does not forward one of the ports. The others work even if the guest cannot run the agent.
func needsAgent(config vm.Config, ports []int) bool {
	return config.Agent && slices.ContainsFunc(ports, func(port int) bool { return port != vm.SSHPort && !slices.Contains(config.TCP, port) })
}

// plannedCopy is the place of a copy's files.
type plannedCopy struct {
	node    string
	grant   command.TunnelGrant
	hasData bool             // a backup can include them
	data    []api.BackupPart // the part that has them; nil for a guest, whose files are all saved
}

func (t *Streams) planCopy(ctx context.Context, c *extension.MethodContext, in api.TunnelCopyIn) (plannedCopy, error) {
	if node, resource, err := dispatch.FindContainer(ctx, c.Tx, in.Target); err == nil { // PlanCopy accepts more targets, and explains the others
		config, err := readVMConfig(ctx, c.Tx, node, resource)
		if err != nil {
			return plannedCopy{}, err
		}
		if config.Agent {
			files := &command.FileCopy{Path: in.Path, Upload: in.Upload, Overwrite: in.Overwrite}
			grant := command.TunnelGrant{Resource: resource, Guest: true, Copy: files}
			return plannedCopy{node: node, grant: grant, hasData: config.Persistent}, nil
		}
	}
	part, grant, err := t.config.PlanCopy(ctx, c.Tx, in)
	return plannedCopy{node: part.Node, grant: grant, hasData: true, data: []api.BackupPart{part}}, err
}

func (t *Streams) sandboxMethod() extension.Method {
	return extension.Handle(api.TunnelSandbox, extension.Options{Secret: true, Filtered: true, Validate: extension.Valid(validateSandbox)}, t.requestSandbox)
}

func validateSandbox(in api.TunnelSandboxIn) error {
	isExec := len(in.Command) > 0 || in.Dir != "" || in.Terminal != "" || in.Seconds != 0
	switch isCopy, isForward := in.Path != "" || in.Upload || in.Overwrite, len(in.Ports) > 0; {
	case isExec && !isCopy && !isForward:
		return validateExec(api.TunnelExecIn{Command: in.Command, Terminal: in.Terminal, Seconds: in.Seconds})
	case isCopy && !isExec && !isForward:
		return validateCopy(api.TunnelCopyIn{Path: in.Path})
	case isForward && !isExec && !isCopy:
		return validateForward(api.TunnelForwardIn{Ports: in.Ports})
	}
	return errors.New("specify either a command, a path or ports")
}

func (t *Streams) requestSandbox(ctx context.Context, c *extension.MethodContext, in api.TunnelSandboxIn) (none api.None, _ error) {
	g, err := findGuest(ctx, c, api.VMTarget{Sandbox: in.ID})
	if err != nil {
		return none, err
	}
	r := request{action: api.TunnelSandbox.Action, node: g.node, within: in.Within, grant: command.TunnelGrant{
		Resource: g.resource, Guest: true, Command: in.Command, Dir: in.Dir, Terminal: in.Terminal, Seconds: in.Seconds, Ports: portNumbers(in.Ports),
	}}
	var event string
	var details map[string]any
	switch {
	case len(in.Command) > 0:
		r.kind, event, details = command.TunnelExec, "resource.exec", describeProgram(in.Command)
	case in.Path != "":
		r.grant.Copy = &command.FileCopy{Path: in.Path, Upload: in.Upload, Overwrite: in.Overwrite}
		r.kind, event, details = command.TunnelCopy, "resource.copy", map[string]any{"path": in.Path, "upload": in.Upload}
	default:
		r.kind, event, details = command.TunnelForward, "resource.port-forward", map[string]any{"ports": in.Ports}
	}
	s, err := t.start(ctx, c, r)
	if err != nil {
		return none, err
	}
	return none, s.publishEvent(ctx, c.Events, c.Tx, event, details)
}
