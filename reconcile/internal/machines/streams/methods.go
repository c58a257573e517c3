package streams

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/machines/dispatch"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

const (
	maxPorts        = 64
	maxCommandBytes = 1 << 20
	// maxHostWait is the default and the limit of [api.Target.Within].
	maxHostWait = 15 * time.Minute
)

var terminalPattern = regexp.MustCompile(`^[\w.+-]{0,64}$`)

func (t *Streams) apiMethods() []extension.Method {
	// A stream cannot be replayed from a stored response, so the methods are Secret, which rules out idempotency keys.
	return []extension.Method{
		extension.Handle(api.TunnelExec, extension.Options{
			Resources: extension.On("module", func(in api.TunnelExecIn) string { return in.Module }), Validate: extension.Valid(validateExec), Secret: true,
		}, t.requestExec),
		extension.Handle(api.TunnelForward, extension.Options{
			Resources: extension.On("module", func(in api.TunnelForwardIn) string { return in.Module }), Validate: extension.Valid(validateForward), Secret: true,
		}, t.requestForward),
		t.copyMethod(), t.sandboxMethod(),
	}
}

func validateExec(in api.TunnelExecIn) error {
	switch {
	case len(in.Command) == 0 || in.Command[0] == "":
		return &api.Error{Code: api.CodeInvalidInput, Message: "no command was given", Remedy: "mesh exec MODULE -- COMMAND"}
	case len(strings.Join(in.Command, " ")) > maxCommandBytes:
		return fmt.Errorf("the command exceeds %d KiB; pass the data on standard input", maxCommandBytes>>10)
	case !terminalPattern.MatchString(in.Terminal):
		return fmt.Errorf("terminal must be a name such as xterm-256color, and match %s; check $TERM", terminalPattern)
	case in.Seconds < 0 || in.Seconds > math.MaxInt32:
		return fmt.Errorf("seconds must be between 0, for no timeout, and %d", math.MaxInt32)
	}
	return nil
}

func validateForward(in api.TunnelForwardIn) error {
	if len(in.Ports) == 0 || len(in.Ports) > maxPorts {
		return fmt.Errorf("ports must list between 1 and %d ports, got %d", maxPorts, len(in.Ports))
	}
	for _, port := range in.Ports {
		if port < 1 || port > math.MaxUint16 {
			return fmt.Errorf("port %d must be between 1 and %d", port, math.MaxUint16)
		}
	}
	return nil
}

func (t *Streams) requestExec(ctx context.Context, c *extension.MethodContext, in api.TunnelExecIn) (api.None, error) {
	node, resource, err := dispatch.FindContainer(ctx, c.Tx, in.Target)
	if err != nil {
		return api.None{}, err
	}
	config, err := readVMConfig(ctx, c.Tx, node, resource)
	if err != nil {
		return api.None{}, err
	}
	grant := command.TunnelGrant{Resource: resource, Guest: config.Agent, Command: in.Command, Terminal: in.Terminal, Seconds: in.Seconds}
	s, err := t.start(ctx, c, request{kind: command.TunnelExec, action: api.TunnelExec.Action, node: node, within: in.Within, grant: grant})
	if err != nil {
		return api.None{}, err
	}
	return api.None{}, s.publishEvent(ctx, c.Events, c.Tx, "resource.exec", describeProgram(in.Command))
}

// describeProgram omits the arguments, which may contain a password.
func describeProgram(args []string) map[string]any {
	return map[string]any{"program": args[0][:min(len(args[0]), 200)]}
}

func portNumbers(ports []int) (numbers []uint16) {
	for _, port := range ports {
		numbers = append(numbers, uint16(port))
	}
	return numbers
}

func (t *Streams) requestForward(ctx context.Context, c *extension.MethodContext, in api.TunnelForwardIn) (api.None, error) {
	node, resource, err := dispatch.FindResource(ctx, c.Tx, in.Target)
	if err != nil {
		return api.None{}, err
	}
	config, err := readVMConfig(ctx, c.Tx, node, resource.ID)
	if err != nil {
		return api.None{}, err
	}
	grant := command.TunnelGrant{
		Resource: resource.ID, Service: resource.Type == schema.TypeService, Guest: needsAgent(config, in.Ports), Ports: portNumbers(in.Ports),
	}
	s, err := t.start(ctx, c, request{kind: command.TunnelForward, action: api.TunnelForward.Action, node: node, within: in.Within, grant: grant})
	if err != nil {
		return api.None{}, err
	}
	return api.None{}, s.publishEvent(ctx, c.Events, c.Tx, "resource.port-forward", map[string]any{"ports": in.Ports})
}

// request describes an authorised stream.
type request struct {
	kind   command.Kind
	action string
	node   string
	within int
	grant  command.TunnelGrant
}

// subject returns the module or node on which the stream's operator needs the permission.
func (r request) subject() extension.Resource {
	if r.kind.Name == command.TunnelSSH.Name {
		return extension.Resource{Type: "node", ID: r.node}
	}
	module, _, _ := strings.Cut(r.grant.Resource, "/")
	return extension.Resource{Type: "module", ID: module}
}

// start asks the node's host to connect to the stream that [Streams.Handler] put in ctx.
func (t *Streams) start(ctx context.Context, c *extension.MethodContext, r request) (*session, error) {
	s, grant, err := t.reserve(ctx, c, r)
	if err != nil {
		return nil, err
	}
	return s, t.callHost(ctx, c.Tx, s, grant)
}

// reserve admits the stream, and returns the grant for [Streams.callHost].
func (t *Streams) reserve(ctx context.Context, c *extension.MethodContext, r request) (_ *session, grant schema.Sealed, _ error) {
	s, ok := ctx.Value(streamKey{}).(*session)
	if !ok {
		return nil, grant, &api.Error{
			Code: api.CodeInvalidInput, Message: "this method opens a stream, and requires the header Upgrade: " + stream.Protocol,
			Remedy: "use mesh exec or mesh port-forward",
		}
	}
	grant, err := t.sealGrant(ctx, c.Tx, r, s.ticket)
	if err != nil {
		return nil, grant, err
	}
	if err := t.admit(s); err != nil {
		return nil, grant, err
	}
	s.request, s.hostWait = r, maxHostWait
	if r.within > 0 && r.within < int(maxHostWait/time.Second) {
		s.hostWait = time.Duration(r.within) * time.Second
	}
	return s, grant, nil
}

func (t *Streams) callHost(ctx context.Context, tx pgx.Tx, s *session, grant schema.Sealed) (err error) {
	s.id, err = t.host.Commands.Enqueue(ctx, tx, extension.Command{
		Node: s.node, Kind: s.kind.Name, Payload: command.TunnelIn{Grant: grant}, By: s.operator, NotAfter: t.host.Clock.Now().Add(s.hostWait),
	})
	return err
}

// sealGrant completes the request's grant and encrypts it to the node.
func (t *Streams) sealGrant(ctx context.Context, tx pgx.Tx, r request, ticket string) (schema.Sealed, error) {
	if t.config.Address == "" {
		return schema.Sealed{}, &api.Error{
			Code: api.CodeUnsupported, Message: "the controller has no address that nodes can connect to", Remedy: `set "address" in its configuration`,
		}
	}
	var key []byte
	err := tx.QueryRow(ctx, `SELECT sealing_key FROM mesh.nodes WHERE name = $1`, r.node).Scan(&key)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return schema.Sealed{}, api.NoNode(r.node)
	case err != nil:
		return schema.Sealed{}, fmt.Errorf("read the key of node %s: %w", r.node, err)
	}
	vantage, err := inventory.VantageOf(ctx, tx, r.node)
	if err != nil {
		return schema.Sealed{}, err
	}
	r.grant.Controller, r.grant.Fingerprint, r.grant.Ticket = vantage.Server(t.config.Address), t.config.Fingerprint, ticket
	encoded, err := json.Marshal(r.grant)
	if err != nil {
		return schema.Sealed{}, err
	}
	return pki.Seal(key, pki.SealInfo(t.config.Mesh, r.node, pki.KeyFingerprint(key), r.subject().ID, r.kind.Name, "1"), encoded)
}

// publishEvent publishes an event that identifies the stream, and adds details to its data.
func (s *session) publishEvent(ctx context.Context, events extension.Events, tx pgx.Tx, kind string, details map[string]any) error {
	_, resource, _ := strings.Cut(s.grant.Resource, "/")
	data := map[string]any{"stream": s.id, "by": s.operator, "node": s.node, "resource": resource}
	maps.Copy(data, details)
	return events.Publish(ctx, tx, extension.Event{Type: kind, Subject: s.subject(), Data: data})
}
