package delivery

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/release/storedreport"
	"github.com/mesh-control/mesh/schema"
)

// decodeStored decodes a jsonb column, unless it is NULL. It is several times as fast as scanning into the value.
func decodeStored(text []byte, into any) error {
	if text == nil {
		return nil
	}
	return json.Unmarshal(text, into)
}

// decodeDeclaration is decodeStored for a declaration. Resources are large, so it estimates their number first: growing
// the list would allocate three times as much.
func decodeDeclaration(text []byte, into *schema.Declaration) error {
	if n := bytes.Count(text, []byte(`"id":`)); n > 0 {
		into.Resources = make([]schema.Resource, 0, n)
	}
	return decodeStored(text, into)
}

// readByNode runs a query with the nodes as $1, scans each row into a Row, and decodes the rows in parallel.
func readByNode[Row, T any](
	ctx context.Context, q inventory.Queryer, operation, sql string, nodes []string, decode func(Row) (node string, value T, err error),
) (map[string]T, error) {
	rows, err := store.Rows(ctx, q, pgx.RowToStructByPos[Row], operation, sql, nodes)
	if err != nil {
		return nil, err
	}
	names, values := make([]string, len(rows)), make([]T, len(rows))
	err = inParallel(len(rows), func(i int) (err error) {
		if names[i], values[i], err = decode(rows[i]); err != nil {
			return fmt.Errorf("%s: node %s: %w", operation, names[i], err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	byNode := make(map[string]T, len(rows))
	for i, name := range names {
		byNode[name] = values[i]
	}
	return byNode, nil
}

// composedState is a row of mesh.node_state: a node's latest composed declaration.
type composedState struct {
	declaration schema.Declaration
	blocked     []api.Blocked
	assignments []api.Assignment
}

func (c *composedState) state() splice.State {
	return splice.State{Declaration: c.declaration, Assignments: c.assignments}
}

// readComposedStates omits the nodes that have not been composed yet. If lock is set, it locks the others in name
// order, which blocks their compositions and pushes until the transaction ends.
func readComposedStates(ctx context.Context, q inventory.Queryer, nodes []string, lock bool) (map[string]*composedState, error) {
	sql := `SELECT node, document, blocked, assignments FROM mesh.node_state WHERE node = ANY($1)`
	if lock {
		sql += ` ORDER BY node COLLATE "C" FOR UPDATE`
	}
	type row struct {
		Node                           string
		Document, Blocked, Assignments []byte
	}
	return readByNode(ctx, q, "read composed declarations", sql, nodes, func(r row) (string, *composedState, error) {
		c := &composedState{}
		return r.Node, c, errors.Join(
			decodeDeclaration(r.Document, &c.declaration), decodeStored(r.Blocked, &c.blocked), decodeStored(r.Assignments, &c.assignments))
	})
}

// ReadPushed returns what was last pushed to a node.
func ReadPushed(ctx context.Context, q inventory.Queryer, node string) (Pushed, error) {
	all, err := ReadPushedToAll(ctx, q, []string{node})
	last, found := all[node]
	if found || err != nil {
		return last, err
	}
	return Pushed{State: splice.Empty(node)}, api.NoNode(node)
}

// ReadPushedToAll is like [ReadPushed] for several nodes, with one query. It omits unknown nodes.
func ReadPushedToAll(ctx context.Context, q inventory.Queryer, nodes []string) (map[string]Pushed, error) {
	return readPushed(ctx, q, nodes, `r.body`)
}

// ReadPushedBriefly is like [ReadPushedToAll], but reads only the parts of a report that plans, pushes and releases need.
func ReadPushedBriefly(ctx context.Context, q inventory.Queryer, nodes []string) (map[string]Pushed, error) {
	return readPushed(ctx, q, nodes, storedreport.BriefSQL)
}

// readPushed is [ReadPushedToAll] with an SQL expression for the report.
func readPushed(ctx context.Context, q inventory.Queryer, nodes []string, reportSQL string) (map[string]Pushed, error) {
	return readByNode(ctx, q, "read the last pushed declarations", `
SELECT n.name, d.body, coalesce(d.assignments, '[]'), `+reportSQL+`,
  coalesce(CASE WHEN s.pushed > 0 THEN s.pushed_hash = ''
    ELSE (r.seen > 0 AND r.epoch < (SELECT max(epoch) FROM mesh.restores)) OR r.body->'inventory' ? '`+recovery.InventoryKey+`' END, false),
  coalesce(x.suspended_by, ''), x.suspended_at, coalesce(x.reason, '')
FROM mesh.nodes n LEFT JOIN mesh.node_state s ON s.node = n.name LEFT JOIN mesh.reports r ON r.node = n.name
LEFT JOIN LATERAL (SELECT body, assignments FROM mesh.declarations WHERE node = n.name ORDER BY epoch DESC, generation DESC LIMIT 1) d ON true
LEFT JOIN mesh.suspended_nodes x ON x.node = n.name
WHERE n.name = ANY($1)`, nodes, pushedRow.decode)
}

type pushedRow struct {
	Node                             string
	Declaration, Assignments, Report []byte
	Restored                         bool
	SuspendedBy                      string
	SuspendedAt                      *time.Time
	SuspendedReason                  string
}

func (r pushedRow) decode() (string, Pushed, error) {
	p := Pushed{Restored: r.Restored, Suspended: inventory.FormatRestriction("suspended", r.SuspendedBy, timeOrZero(r.SuspendedAt), r.SuspendedReason)}
	if r.Declaration == nil {
		p.State = splice.Empty(r.Node)
	}
	err := errors.Join(decodeDeclaration(r.Declaration, &p.Declaration), decodeStored(r.Assignments, &p.Assignments), decodeStored(r.Report, &p.Report))
	p.Report = storedreport.WithoutStaleResults(p.Report, p.Epoch, p.Generation, p.Hash)
	return r.Node, p, err
}
