package inventory

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/revocation"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

var namePattern = regexp.MustCompile(`^[a-z][a-z0-9-]{0,62}$`)

// sealingKeySize is the length of an X25519 public key in bytes.
const sealingKeySize = 32

func invalidInputError(format string, args ...any) error {
	return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf(format, args...)}
}

// CheckName validates a node name.
func CheckName(name string) error {
	if !namePattern.MatchString(name) {
		return invalidInputError("node name %q must start with a lower-case letter, and have up to 63 such letters, digits and dashes", name)
	}
	return nil
}

// checkNode validates a node's name, address and keys.
func checkNode(in api.NodeAddIn) error {
	if err := CheckName(in.Name); err != nil {
		return err
	}
	switch {
	case in.Address == "":
		return invalidInputError("node %s: address is required", in.Name)
	case len(in.Identity) != ed25519.PublicKeySize:
		return invalidInputError("node %s: the identity must be an ed25519 public key", in.Name)
	case len(in.SealingKey) != sealingKeySize:
		return invalidInputError("node %s: the sealing key must be an X25519 public key", in.Name)
	}
	return CheckPublicAddress(in.PublicAddress)
}

// PutNode records a node or updates its address. A node that stays at its address retains its public address unless in has
// one. PutNode fails if the name belongs to a machine with different keys.
func PutNode(ctx context.Context, tx pgx.Tx, in api.NodeAddIn) error {
	if err := checkNode(in); err != nil {
		return err
	}
	labels := in.Labels
	if labels == nil {
		labels = map[string]string{}
	}
	put, err := tx.Exec(ctx, `
INSERT INTO mesh.nodes AS n (name, address, identity, sealing_key, fingerprint, labels, public_address, remote) VALUES ($1, $2, $3, $4, $5, $6, $7, $8)
ON CONFLICT (name) DO UPDATE SET address = excluded.address,
  public_address = CASE WHEN n.address = $2 AND $7 = '' THEN n.public_address ELSE $7 END, remote = $8 OR (n.address = $2 AND n.remote)
WHERE n.identity = excluded.identity AND n.sealing_key = excluded.sealing_key`,
		in.Name, in.Address, in.Identity, in.SealingKey, pki.KeyFingerprint(in.SealingKey), labels, in.PublicAddress, in.Remote)
	if err != nil {
		return fmt.Errorf("record node %s: %w", in.Name, err)
	}
	if put.RowsAffected() == 0 {
		return nameTakenError(in.Name)
	}
	return store.Exec(ctx, tx, "record the broker account for node "+in.Name,
		`INSERT INTO mesh.accounts (name, node) VALUES ($1, $2) ON CONFLICT (name) DO NOTHING`, bus.NodeName(in.Name), in.Name)
}

// Rejoin lets a replacement machine take over an existing node, by replacing the node's keys with that
// machine's. Generated secrets are recreated for the node's next declaration. An operator must supply the
// other secrets again.
func Rejoin(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.NodeAddIn) error {
	if err := checkNode(in); err != nil {
		return err
	}
	labels := in.Labels
	if labels == nil {
		labels = map[string]string{}
	}
	if err := LockAssignments(ctx, tx); err != nil { // lock order: assignments, then the node row
		return err
	}
	if err := revokeTokensIfReplaced(ctx, c, tx, in); err != nil {
		return err
	}
	put, err := tx.Exec(ctx, `
UPDATE mesh.nodes SET address = $2, identity = $3, sealing_key = $4, fingerprint = $5, labels = labels || $6, protocol = NULL,
  public_address = CASE WHEN address = $2 AND $7 = '' THEN public_address ELSE $7 END, remote = $8 OR (address = $2 AND remote)
WHERE name = $1`,
		in.Name, in.Address, in.Identity, in.SealingKey, pki.KeyFingerprint(in.SealingKey), labels, in.PublicAddress, in.Remote)
	if err != nil {
		return fmt.Errorf("replace the keys of rejoining node %s: %w", in.Name, err)
	}
	if put.RowsAffected() == 0 {
		return api.NoNode(in.Name)
	}
	if err := recordNewKeysTrusted(ctx, c, tx, in.Name); err != nil {
		return err
	}
	// Delete the node's old report and host sessions. After a rejoin, report numbering starts over, so new
	// reports would look older than the stored one.
	for _, statement := range []string{`DELETE FROM mesh.reports WHERE node = $1`, `DELETE FROM mesh.speakers WHERE node = $1`} {
		if _, err := tx.Exec(ctx, statement, in.Name); err != nil {
			return fmt.Errorf("delete the old machine's reports for rejoining node %s: %w", in.Name, err)
		}
	}
	if err := c.Project(ctx, tx, "inventory"); err != nil {
		return err
	}
	return scheduleRecomposeOfNodeAndConsumers(ctx, c, tx, in.Name)
}

func (i *Inventory) addNode(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.NodeAddIn) (api.Node, error) {
	if err := LockAssignments(ctx, tx); err != nil { // lock order: assignments, then the node row
		return api.Node{}, err
	}
	if err := PutNode(ctx, tx, in); err != nil {
		return api.Node{}, err
	}
	if err := cordonIfInstalling(ctx, tx, in.Name); err != nil {
		return api.Node{}, err
	}
	if err := c.Project(ctx, tx, "inventory"); err != nil {
		return api.Node{}, err
	}
	if err := errors.Join(scheduleRecomposeOfNodeAndConsumers(ctx, c, tx, in.Name), enqueuePlacement(ctx, c, tx)); err != nil {
		return api.Node{}, err
	}
	return api.Node{Name: in.Name, Address: in.Address, State: api.NodeNeverHeard, Labels: in.Labels}, nil
}

// deleteNodeAndBrokerAccounts deletes a node with all its records, broker accounts and queues.
func (i *Inventory) deleteNodeAndBrokerAccounts(ctx context.Context, c *extension.Context, tx pgx.Tx, name string) error {
	if err := checkNoneHeld(ctx, c, tx, name); err != nil {
		return err
	}
	if err := deleteRegistryRecord(ctx, c, tx, name); err != nil {
		return err
	}
	if c.Capacity != nil {
		if _, err := c.Capacity.Leave(ctx, tx, name, nil); err != nil {
			return err
		}
	}
	if err := scheduleRecomposeOfNodeAndConsumers(ctx, c, tx, name); err != nil {
		return err
	}
	deleted, err := tx.Exec(ctx, `DELETE FROM mesh.nodes WHERE name = $1`, name)
	if err != nil {
		return fmt.Errorf("delete node %s: %w", name, err)
	}
	if deleted.RowsAffected() == 0 {
		return api.NoNode(name)
	}
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.invitations WHERE node = $1`, name); err != nil {
		return fmt.Errorf("delete the invitation for node %s: %w", name, err)
	}
	if err := RevokeTokens(ctx, c, tx, revocation.AllModules, name); err != nil {
		return err
	}
	if err := c.Project(ctx, tx, "inventory"); err != nil {
		return err
	}
	if _, err := removeUnusedDependencies(ctx, c, tx); err != nil {
		return err
	}
	if err := errors.Join(enqueuePlacement(ctx, c, tx), enqueueAdmission(ctx, c, tx)); err != nil {
		return err
	}
	if err := i.revokeAccounts(ctx, tx, name); err != nil {
		i.config.Log.Error("failed to delete broker accounts", "node", name, "error", err)
		return &api.Error{
			Code: api.CodeUnavailable, Message: "cannot revoke the broker accounts of node " + name,
			Remedy: "check the broker, then run mesh node forget " + name,
		}
	}
	if i.config.Bus == nil { // in simulations
		return nil
	}
	c.AfterCommit(tx, func() {
		i.running.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			if err := bus.Undeclare(ctx, i.config.Bus, bus.NodeTopology(name)); err != nil {
				i.config.Log.Warn("failed to delete node queues", "node", name, "error", err)
			}
		})
	})
	return nil
}

// Label adds or updates a node's labels. A label with an empty value is removed.
func Label(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.NodeLabelIn) (api.Node, error) {
	rows, err := tx.Query(ctx, `SELECT `+nodeColumns+` FROM mesh.nodes WHERE name = $1 FOR UPDATE`, in.Node)
	if err != nil {
		return api.Node{}, fmt.Errorf("read the labels of node %s: %w", in.Node, err)
	}
	node, err := pgx.CollectExactlyOneRow(rows, scanNode)
	if errors.Is(err, pgx.ErrNoRows) {
		return api.Node{}, api.NoNode(in.Node)
	}
	if err != nil {
		return api.Node{}, fmt.Errorf("read the labels of node %s: %w", in.Node, err)
	}
	for _, key := range slices.Sorted(maps.Keys(in.Labels)) {
		if key == "" {
			return api.Node{}, invalidInputError("a label has no name")
		}
		if in.Labels[key] == "" {
			delete(node.Labels, key)
			continue
		}
		node.Labels[key] = in.Labels[key]
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.nodes SET labels = $2 WHERE name = $1`, in.Node, node.Labels); err != nil {
		return api.Node{}, fmt.Errorf("update the labels of node %s: %w", in.Node, err)
	}
	if err := c.Project(ctx, tx, "inventory"); err != nil {
		return api.Node{}, err
	}
	if err := errors.Join(c.Desired.Invalidate(ctx, tx, in.Node), enqueuePlacement(ctx, c, tx)); err != nil {
		return api.Node{}, err
	}
	return api.Node{Name: node.Name, Address: node.Address, Labels: node.Labels, Capabilities: node.Capabilities}, nil
}

// NodeRow is a row of mesh.nodes.
type NodeRow struct {
	Name, Address, Fingerprint, Platform string
	Identity, SealingKey                 []byte
	Labels                               map[string]string
	Schema                               int
	Number                               int
	Capabilities                         []string
	PrivateRange                         netip.Prefix // the same for every node
	PublicAddress                        string
	Remote                               bool
	HostOutdated                         bool // see [compose.Node.HostOutdated]
}

const nodeColumns = `name, address, identity, sealing_key, fingerprint, labels, platform, schema, capabilities, number, public_address, remote, protocol, ` +
	privateRangeSQL

func scanNode(row pgx.CollectableRow) (NodeRow, error) {
	var n NodeRow
	var protocol *int
	err := row.Scan(&n.Name, &n.Address, &n.Identity, &n.SealingKey, &n.Fingerprint, &n.Labels, &n.Platform, &n.Schema, &n.Capabilities, &n.Number,
		&n.PublicAddress, &n.Remote, &protocol, &n.PrivateRange)
	n.HostOutdated = isOutdated(protocol)
	return n, err
}

// isOutdated interprets the column protocol, which is NULL until the node's host has reported.
func isOutdated(protocol *int) bool { return protocol != nil && *protocol < schema.Protocol }

// IsHostOutdated returns [compose.Node.HostOutdated] for one node. It is false if the node does not exist.
func IsHostOutdated(ctx context.Context, q Queryer, node string) (bool, error) {
	protocol, err := store.Value[*int](ctx, q, "read the protocol of node "+node, `SELECT (SELECT protocol FROM mesh.nodes WHERE name = $1)`, node)
	return isOutdated(protocol), err
}

// nodesToCompose is [Nodes] without the keys and labels, which are most of its cost.
func nodesToCompose(ctx context.Context, q Queryer) (nodes []compose.Node, _ error) {
	rows, err := q.Query(ctx, `
SELECT count(*) OVER (), name, address, fingerprint, platform, schema, capabilities, number, public_address, remote, protocol,
  `+privateRangeSQL+` FROM mesh.nodes ORDER BY name`)
	if err != nil {
		return nil, fmt.Errorf("list nodes: %w", err)
	}
	var count int
	var n compose.Node
	var protocol *int
	columns := []any{
		&count, &n.Name, &n.Address, &n.Fingerprint, &n.Platform, &n.Schema, &n.Capabilities, &n.Number, &n.PublicAddress, &n.Remote,
		&protocol, &n.PrivateRange,
	}
	_, err = pgx.ForEachRow(rows, columns, func() error {
		n.HostOutdated = isOutdated(protocol)
		nodes = append(slices.Grow(nodes, count-len(nodes)), n)
		n = compose.Node{}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list nodes: %w", err)
	}
	return nodes, nil
}

// Nodes returns all nodes, sorted by name.
func Nodes(ctx context.Context, q Queryer) ([]NodeRow, error) {
	return store.Rows(ctx, q, scanNode, "list nodes", `SELECT `+nodeColumns+` FROM mesh.nodes ORDER BY name`)
}

// Compose converts the row to a [compose.Node].
func (n NodeRow) Compose() compose.Node {
	return compose.Node{
		Name: n.Name, Address: n.Address, Platform: n.Platform, Schema: n.Schema,
		Capabilities: n.Capabilities, Fingerprint: n.Fingerprint, Number: n.Number, PrivateRange: n.PrivateRange,
		PublicAddress: n.PublicAddress, Remote: n.Remote, HostOutdated: n.HostOutdated,
	}
}

// NodeNames returns the sorted names of all nodes.
func NodeNames(ctx context.Context, q Queryer) ([]string, error) {
	return store.Rows(ctx, q, pgx.RowTo[string], "list node names", `SELECT name FROM mesh.nodes ORDER BY name`)
}

// RequireNode returns a not-found error if the node does not exist.
func RequireNode(ctx context.Context, q Queryer, name string) error {
	var exists bool
	if err := q.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.nodes WHERE name = $1)`, name).Scan(&exists); err != nil {
		return fmt.Errorf("look up node %s: %w", name, err)
	}
	if !exists {
		return api.NoNode(name)
	}
	return nil
}

// SetAddress changes a node's address. The public one stays, because remote nodes depend on it and it can be moved. The caller is
// responsible for recomposing the affected declarations afterwards.
func SetAddress(ctx context.Context, tx pgx.Tx, node, address string) error {
	return store.Exec(ctx, tx, "update the address of node "+node, `UPDATE mesh.nodes SET address = $2 WHERE name = $1`, node, address)
}

// SetPlatform records a node's platform, schema version and capabilities before its host has reported them. It forgets the
// protocol, which may be that of a backup's host.
func SetPlatform(ctx context.Context, tx pgx.Tx, node, platform string, schemaVersion int, capabilities []string) error {
	return store.Exec(ctx, tx, "store the platform and capabilities of node "+node,
		`UPDATE mesh.nodes SET platform = $2, schema = $3, capabilities = coalesce($4::text[], '{}'), protocol = NULL WHERE name = $1`,
		node, platform, schemaVersion, slices.Sorted(slices.Values(capabilities)))
}
