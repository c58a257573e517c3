package secrets

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// lockProvider returns the recipient of the grants for a provider's node.
func (s *Secrets) lockProvider(ctx context.Context, tx pgx.Tx, node string) (recipientNode, error) {
	if node != dbcluster.AllMembers {
		return lockNodeAndReadSealingKey(ctx, tx, node)
	}
	key, err := s.issuer.ClusterGrantKey()
	if err != nil {
		return recipientNode{}, err
	}
	// The fingerprint is not part of the grant's info, so that originalInfo can restore that.
	return recipientNode{node: node, key: key.PublicKey().Bytes()}, nil
}

// sealedTo reports whether a value is sealed to the recipient's present key.
func (r recipientNode) sealedTo(sealed *schema.Sealed) bool {
	return sealed != nil && sealed.Recipient == pki.KeyFingerprint(r.key)
}

// withRecipient replaces the node and fingerprint in a [pki.SealInfo].
func withRecipient(info, node, fingerprint string) string {
	const nodeField = 2
	fields := strings.Split(info, "\n")
	if len(fields) > nodeField+1 {
		fields[nodeField], fields[nodeField+1] = node, fingerprint
	}
	return strings.Join(fields, "\n")
}

// originalInfo returns the info by which mesh.logins knows a grant in a declaration.
func originalInfo(d schema.Declaration, grant schema.Resource) string {
	if schema.ModuleOf(grant.ID) == dbcluster.Module && dbcluster.IsMember(d) {
		return withRecipient(grant.Sealed.Info, dbcluster.AllMembers, "")
	}
	return grant.Sealed.Info
}

// memberGrants returns the node's copies of the cluster's grants, if it is a member.
func (n *nodeSecrets) memberGrants(ctx context.Context, mesh compose.Mesh) ([]compose.Grant, error) {
	if !slices.Contains(mesh.ProviderNodes(dbcluster.AllMembers), n.recipient.node) {
		return nil, nil
	}
	var byNode map[string][]compose.Grant
	var stored map[string]struct{ Original, Sealed schema.Sealed }
	rows, err := n.tx.Query(ctx, grantsSQL(`= $1`), dbcluster.AllMembers)
	if err == nil {
		byNode, err = collectGrants(rows)
	}
	if err == nil {
		err = n.tx.QueryRow(ctx, `SELECT coalesce(jsonb_object_agg(info, to_jsonb(g)), '{}') FROM mesh.member_grants g WHERE node = $1`,
			n.recipient.node).Scan(&stored)
	}
	if err != nil {
		return nil, fmt.Errorf("read the grants of %s: %w", dbcluster.Module, err)
	}
	grants := byNode[dbcluster.AllMembers]
	for i, g := range grants {
		if known := stored[g.Sealed.Info]; reflect.DeepEqual(known.Original, g.Sealed) && n.recipient.sealedTo(&known.Sealed) {
			grants[i].Sealed = known.Sealed
		} else if grants[i].Sealed, err = n.copyGrant(ctx, g.Sealed); err != nil {
			return nil, fmt.Errorf("seal the grant of %s to member %s: %w", g.Consumer, n.recipient.node, err)
		}
	}
	return grants, nil
}

// copyGrant seals a grant to this member, and stores the copy. That of a concurrent composition wins.
func (n *nodeSecrets) copyGrant(ctx context.Context, original schema.Sealed) (sealed schema.Sealed, err error) {
	key, err := n.issuer.ClusterGrantKey()
	if err != nil {
		return sealed, err
	}
	var grant schema.Grant
	var exists bool
	text, err := pki.Open(key.Bytes(), original)
	if err == nil {
		err = json.Unmarshal(text, &grant)
	}
	if err == nil {
		err = n.tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.databases WHERE (module, node, name) = ($1, $2, $3) AND created)`,
			grant.Owner, dbcluster.AllMembers, grant.Database).Scan(&exists)
	}
	if err != nil {
		return sealed, err
	}
	if exists {
		grant.Create = schema.CreateNever
	}
	if text, err = schema.Canonical(grant); err != nil {
		return sealed, err
	}
	if sealed, err = pki.Seal(n.recipient.key, withRecipient(original.Info, n.recipient.node, n.recipient.fingerprint), text); err != nil {
		return sealed, err
	}
	err = n.tx.QueryRow(ctx, `
INSERT INTO mesh.member_grants AS g (node, info, original, sealed) VALUES ($1, $2, $3, $4)
ON CONFLICT (node, info) DO UPDATE SET original = $3,
  sealed = CASE WHEN (g.original, g.sealed->'recipient') = ($3, excluded.sealed->'recipient') THEN g.sealed ELSE $4 END
RETURNING sealed`, n.recipient.node, original.Info, original, sealed).Scan(&sealed)
	return sealed, err
}

// withMembers replaces the cluster in a list of providers' nodes by its members.
func withMembers(ctx context.Context, q inventory.Queryer, nodes []string) ([]string, error) {
	i := slices.Index(nodes, dbcluster.AllMembers)
	if i < 0 {
		return nodes, nil
	}
	members, err := inventory.AssignmentsTo(ctx, q, dbcluster.Module)
	if err != nil {
		return nil, err
	}
	nodes = slices.Delete(nodes, i, i+1)
	for _, a := range members {
		nodes = append(nodes, a.Node)
	}
	return nodes, nil
}
