package delivery

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
)

// StoreWanted stores the result of a composition. joined must be that of wanted, and the caller must hold the node's lock. Only a
// controller of release 0.6 reads the document and the assignments, if an upgrade is rolled back.
func StoreWanted(ctx context.Context, tx pgx.Tx, wanted parts.Set, joined parts.Joined, blocked []api.Blocked) error {
	stored, err := tx.Exec(ctx, `
INSERT INTO mesh.node_state AS s (node, hash, parts_hash, document, blocked, assignments)
VALUES ($1, $2, $2, $3, coalesce($4::jsonb, '[]'), $5)
ON CONFLICT (node) DO UPDATE SET hash = $2, parts_hash = $2, document = excluded.document, blocked = excluded.blocked, assignments = $5,
  composed_at = CASE WHEN (s.hash, s.blocked) = ($2, excluded.blocked) THEN s.composed_at ELSE excluded.composed_at END
WHERE (s.hash, s.parts_hash, s.blocked, s.assignments) IS DISTINCT FROM ($2, $2, excluded.blocked, excluded.assignments)`,
		wanted.Node, joined.Hash, joined.Canonical(), blocked, wanted.Assignments())
	if err != nil {
		return fmt.Errorf("store composed declaration for node %s: %w", wanted.Node, err)
	}
	if stored.RowsAffected() == 0 {
		return nil
	}
	return writeWanted(ctx, tx, wanted)
}

func writeWanted(ctx context.Context, tx pgx.Tx, wanted parts.Set) error {
	if err := StoreParts(ctx, tx, wanted.Parts()); err != nil {
		return err
	}
	var kinds, names, digests []string
	for _, p := range wanted.Parts() {
		kinds = append(kinds, string(p.Kind))
		names = append(names, p.Name)
		digests = append(digests, p.Digest())
	}
	return work.QueueExec(ctx, tx, "store the wanted parts of node "+wanted.Node, `
INSERT INTO mesh.node_parts (node, kind, name, wanted)
SELECT $1, kind, name, next.digest FROM unnest($2::text[], $3::text[], $4::text[]) next (kind, name, digest)
FULL JOIN (SELECT kind, name, wanted FROM mesh.node_parts WHERE node = $1) stored USING (kind, name)
WHERE next.digest IS DISTINCT FROM stored.wanted
ON CONFLICT (node, kind, name) DO UPDATE SET wanted = excluded.wanted`, wanted.Node, kinds, names, digests)
}

// sentKeys returns the rows that differ between a node before and after a push.
func sentKeys(before, after parts.Node) map[parts.Key]bool {
	keys := map[parts.Key]bool{}
	for _, c := range append(parts.Diff(before.Set, after.Set), parts.Diff(before.Previous, after.Previous)...) {
		keys[c.Key] = true
	}
	for _, changedIn := range []map[string]int64{before.ChangedIn, after.ChangedIn} {
		for module := range changedIn {
			if before.ChangedIn[module] != after.ChangedIn[module] {
				keys[parts.Key{Kind: parts.Module, Name: module}] = true
			}
		}
	}
	return keys
}

// writeSent updates the rows of nodes that have been sent a declaration. before and after have the same order.
func writeSent(ctx context.Context, tx pgx.Tx, before, after []parts.Node) error {
	var added []*parts.Part
	var nodes, kinds, names, sent, previous []string
	var generations []int64
	for i, n := range after {
		for key := range sentKeys(before[i], n) {
			var generation int64
			if key.Kind == parts.Module {
				generation = n.ChangedIn[key.Name]
			}
			nodes = append(nodes, n.Node)
			kinds = append(kinds, string(key.Kind))
			names = append(names, key.Name)
			sent = append(sent, n.Part(key).Digest())
			previous = append(previous, n.Previous.Part(key).Digest())
			generations = append(generations, generation)
			added = append(added, n.Part(key), n.Previous.Part(key))
		}
	}
	if err := StoreParts(ctx, tx, slices.DeleteFunc(added, func(p *parts.Part) bool { return p == nil })); err != nil {
		return err
	}
	return work.QueueExec(ctx, tx, "store the parts that nodes were sent", `
INSERT INTO mesh.node_parts (node, kind, name, sent, previous, generation)
SELECT node, kind, name, nullif(sent, ''), nullif(previous, ''), generation
FROM unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::text[], $6::bigint[]) next (node, kind, name, sent, previous, generation)
ON CONFLICT (node, kind, name) DO UPDATE SET sent = excluded.sent, previous = excluded.previous, generation = excluded.generation`,
		nodes, kinds, names, sent, previous, generations)
}
