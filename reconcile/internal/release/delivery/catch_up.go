package delivery

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// staleSQL selects the nodes whose documents are newer than their rows.
const staleSQL = `SELECT node FROM mesh.node_state WHERE (hash, pushed) <> (parts_hash, parts_pushed)`

// CatchUp rebuilds the rows of each node that a controller of an earlier release has composed or pushed. That happens before an
// upgrade, during one, and in the mesh that a backup comes from. It costs one query if there is none.
func CatchUp(ctx context.Context, tx pgx.Tx) error {
	nodes, err := store.Value[[]string](ctx, tx, "list the nodes with outdated parts",
		`SELECT ARRAY(`+staleSQL+` ORDER BY node COLLATE "C" FOR UPDATE)`)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		if err := splitDocuments(ctx, tx, node); err != nil {
			return err
		}
	}
	return nil
}

func catchUp(ctx context.Context, c *extension.Context) error {
	isStale, err := store.Value[bool](ctx, c.Store, "look for nodes with outdated parts", `SELECT EXISTS (`+staleSQL+`)`)
	if err != nil {
		return err
	}
	if !isStale {
		return nil
	}
	return c.Transact(ctx, func(tx pgx.Tx) error { return CatchUp(ctx, tx) })
}

// storedDocument is a declaration as the database has it.
type storedDocument struct {
	Body        schema.Declaration `json:"body"`
	Assignments []api.Assignment   `json:"assignments"`
}

func (d storedDocument) split(node string) (parts.Set, error) {
	d.Body.Node = node
	d.Body.Schema = cmp.Or(d.Body.Schema, schema.Version) // the zero value has no parts
	return parts.Split(d.Body, d.Assignments)
}

func splitDocuments(ctx context.Context, tx pgx.Tx, node string) error {
	const newestSQL = `SELECT jsonb_build_object('body', body, 'assignments', assignments) FROM mesh.declarations WHERE node = $1`
	documents, err := store.Value[[3]storedDocument](ctx, tx, "read the declarations of node "+node, `
SELECT jsonb_build_array(jsonb_build_object('body', document, 'assignments', assignments),
  (`+newestSQL+` ORDER BY epoch DESC, generation DESC LIMIT 1),
  (`+newestSQL+` AND outcome = 'applied' ORDER BY epoch DESC, generation DESC LIMIT 1))
FROM mesh.node_state WHERE node = $1`, node)
	if err != nil {
		return err
	}
	var sets [3]parts.Set
	for i, document := range documents {
		if sets[i], err = document.split(node); err != nil {
			return err
		}
	}
	wanted := sets[0]
	sent := sets[1]
	applied := sets[2]
	before, err := ReadPushed(ctx, tx, node)
	if err != nil {
		return err
	}
	after := before.AfterSending(sent, before.Epoch, before.Generation, nil)
	for _, module := range slices.Concat(parts.ChangedModules(before.Set, sent), parts.ChangedModules(applied, sent)) {
		after.Previous = after.Previous.With(applied, parts.Key{Kind: parts.Module, Name: module})
		after.ChangedIn[module] = cmp.Or(after.ChangedIn[module], before.Generation)
	}
	if err := writeWanted(ctx, tx, wanted); err != nil {
		return err
	}
	if err := writeSent(ctx, tx, []parts.Node{before}, []parts.Node{after}); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "mark the parts of node "+node+" as current",
		`UPDATE mesh.node_state SET parts_hash = hash, parts_pushed = pushed WHERE node = $1`, node)
}
