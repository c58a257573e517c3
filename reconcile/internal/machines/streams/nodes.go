package streams

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

func (t *Streams) nodeMethods() []extension.Method {
	return []extension.Method{
		extension.Handle(api.NodeSSHAccess, extension.Options{
			Resources: extension.On("node", func(in api.NodeSSHAccessIn) string { return in.Node }),
		}, setSSHAccess),
		extension.Handle(api.SSHSignNode, extension.Options{
			Resources: extension.On("node", func(in api.SSHSignNodeIn) string { return in.Node }), Secret: true,
		}, t.signForNode),
		extension.Handle(api.TunnelSSHNode, extension.Options{
			Resources: extension.On("node", func(in api.TunnelSSHNodeIn) string { return in.Node }), Secret: true,
		}, t.connectToNode),
	}
}

func setSSHAccess(ctx context.Context, c *extension.MethodContext, in api.NodeSSHAccessIn) (api.None, error) {
	enabled, err := readSSHAccess(ctx, c.Tx, in.Node)
	if err != nil || enabled == in.Enabled {
		return api.None{}, err
	}
	statement := `DELETE FROM mesh.node_ssh_access WHERE node = $1`
	if in.Enabled {
		statement = `INSERT INTO mesh.node_ssh_access (node) VALUES ($1) ON CONFLICT DO NOTHING`
	}
	if _, err := c.Tx.Exec(ctx, statement, in.Node); err != nil {
		return api.None{}, fmt.Errorf("change the SSH access to %s: %w", in.Node, err)
	}
	return api.None{}, errors.Join(c.Desired.Invalidate(ctx, c.Tx, in.Node), c.Events.Publish(ctx, c.Tx, extension.Event{
		Type: "node.ssh-access", Subject: extension.Resource{Type: "node", ID: in.Node}, Data: map[string]any{"by": c.Caller.Name, "enabled": in.Enabled},
	}))
}

func readSSHAccess(ctx context.Context, q extension.Queryer, node string) (enabled bool, err error) {
	err = q.QueryRow(ctx, `SELECT a.node IS NOT NULL FROM mesh.nodes n LEFT JOIN mesh.node_ssh_access a ON a.node = n.name WHERE n.name = $1`,
		node).Scan(&enabled)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, api.NoNode(node)
	}
	if err != nil {
		return false, fmt.Errorf("read the SSH access to %s: %w", node, err)
	}
	return enabled, nil
}

// checkSSHAccess makes "off" take effect without a push.
func checkSSHAccess(ctx context.Context, q extension.Queryer, node string) error {
	enabled, err := readSSHAccess(ctx, q, node)
	if err == nil && !enabled {
		return &api.Error{
			Code: api.CodeForbidden, Message: "SSH access to " + node + " is off", Remedy: fmt.Sprintf("mesh node ssh-access %s on && mesh push %[1]s", node),
		}
	}
	return err
}

// declareAuthority adds the CA's key to the declaration of a node with SSH access.
func (t *Streams) declareAuthority(ctx context.Context, c *extension.Context, node extension.Node) (extension.Section, error) {
	var enabled bool
	if err := c.Store.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.node_ssh_access WHERE node = $1)`, node.Name).Scan(&enabled); err != nil || !enabled {
		return extension.Section{}, err
	}
	authority, err := t.authority()
	if err != nil {
		return extension.Section{}, err
	}
	keys, err := json.Marshal([]string{formatKey(authority.PublicKey())})
	return extension.Section{Host: schema.HostSection{Access: map[string]json.RawMessage{vm.AccessAuthorities: keys}}}, err
}

func (t *Streams) signForNode(ctx context.Context, c *extension.MethodContext, in api.SSHSignNodeIn) (api.SSHCertificate, error) {
	if err := checkSSHAccess(ctx, c.Tx, in.Node); err != nil {
		return api.SSHCertificate{}, err
	}
	return t.signCertificate(ctx, c, extension.Resource{Type: "node", ID: in.Node}, vm.NodePrincipal(in.Node), in.PublicKey)
}

func (t *Streams) connectToNode(ctx context.Context, c *extension.MethodContext, in api.TunnelSSHNodeIn) (api.None, error) {
	if err := checkSSHAccess(ctx, c.Tx, in.Node); err != nil {
		return api.None{}, err
	}
	s, err := t.start(ctx, c, request{kind: command.TunnelSSH, action: api.TunnelSSHNode.Action, node: in.Node, within: in.Within})
	if err != nil {
		return api.None{}, err
	}
	return api.None{}, s.publishEvent(ctx, c.Events, c.Tx, "node.ssh", nil)
}

// SSHNodes returns the nodes that allow mesh ssh.
func SSHNodes(ctx context.Context, q extension.Queryer) (nodes []string, _ error) {
	return store.Value[[]string](ctx, q, "list the nodes that allow SSH", `SELECT array_agg(node) FROM mesh.node_ssh_access`)
}
