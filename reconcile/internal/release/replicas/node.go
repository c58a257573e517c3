package replicas

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/storedreport"
	"github.com/mesh-control/mesh/schema"
)

// Node is how far a node has got with its last push. Its methods accept nil, for a node that has left the mesh.
type Node struct {
	Generation int64            // of the last push
	Hash       string           // of the last push
	ChangedIn  map[string]int64 // by declared module: the generation that last changed it, or a later one
	Report     schema.Report    // see [storedreport.BriefSQL]; zero if the node has never reported
	Suspended  string           // who suspended pushes, when and why

	// These are decoded from the report on first use.
	outcomes   map[int64]func(module string) (outcome, cause string) // by generation
	ready      map[string]bool
	errorRates map[string]errorrate.Status
}

// ReadNodes omits unknown nodes.
func ReadNodes(ctx context.Context, q extension.Queryer, names []string) (map[string]*Node, error) {
	rows, err := q.Query(ctx, `
SELECT n.name, coalesce(d.epoch, 0), coalesce(d.generation, 0), coalesce(d.hash, ''),
  jsonb_build_object('Report', `+storedreport.BriefSQL+`, 'ChangedIn', (SELECT jsonb_object_agg(module, generation) FROM mesh.replicas WHERE node = n.name)),
  coalesce(x.suspended_by, ''), coalesce(x.suspended_at, 'epoch'), coalesce(x.reason, '')
FROM mesh.nodes n LEFT JOIN mesh.node_state s ON s.node = n.name LEFT JOIN mesh.reports r ON r.node = n.name
LEFT JOIN LATERAL (SELECT epoch, generation, hash FROM mesh.declarations WHERE node = n.name ORDER BY epoch DESC, generation DESC LIMIT 1) d ON true
LEFT JOIN mesh.suspended_nodes x ON x.node = n.name
WHERE n.name = ANY($1)`, names)
	if err != nil {
		return nil, fmt.Errorf("read the nodes' reports: %w", err)
	}
	all := make(map[string]*Node, len(names))
	var name, hash, by, reason string
	var epoch, generation int64
	var text []byte
	var at time.Time
	_, err = pgx.ForEachRow(rows, []any{&name, &epoch, &generation, &hash, &text, &by, &at, &reason}, func() error {
		n := &Node{Generation: generation, Hash: hash, Suspended: inventory.FormatRestriction("suspended", by, at, reason)}
		if err := json.Unmarshal(text, n); err != nil {
			return fmt.Errorf("node %s: %w", name, err)
		}
		n.Report = storedreport.WithoutStaleResults(n.Report, epoch, generation, hash)
		all[name] = n
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the nodes' reports: %w", err)
	}
	return all, nil
}

// NotePush saves reading the node again after a push. changed lists the modules that it has updated.
func (n *Node) NotePush(pushed schema.Declaration, changed ...string) {
	changedIn := make(map[string]int64, len(pushed.Modules))
	for module := range pushed.Modules {
		changedIn[module] = n.ChangedIn[module]
		if changedIn[module] == 0 || slices.Contains(changed, module) {
			changedIn[module] = pushed.Generation
		}
	}
	n.Generation = pushed.Generation
	n.Hash = pushed.Hash
	n.ChangedIn = changedIn
}

// Outcome is [schema.Report.ModuleOutcome].
func (n *Node) Outcome(module string, generation int64) (outcome, cause string) {
	if n == nil {
		return "", ""
	}
	if n.outcomes == nil {
		n.outcomes = map[int64]func(string) (string, string){}
	}
	if n.outcomes[generation] == nil {
		n.outcomes[generation] = n.Report.ModuleOutcomes(generation)
	}
	return n.outcomes[generation](module)
}

// LastOutcome returns a module's result in the node's last push.
func (n *Node) LastOutcome(module string) (outcome, cause string) {
	if n == nil {
		return "", ""
	}
	return n.Outcome(module, n.Generation)
}

// Serves reports whether a version of the module runs on the node and is healthy.
func (n *Node) Serves(module string) bool {
	if n == nil {
		return false
	}
	if n.ready == nil {
		n.ready = n.Report.ReadyModules()
	}
	return n.ready[module]
}

// ErrorRate returns what the node has reported about the requests of a module.
func (n *Node) ErrorRate(module string) errorrate.Status {
	if n == nil || n.Report.Inventory[errorrate.InventoryKey] == nil {
		return errorrate.Status{}
	}
	if n.errorRates == nil {
		n.errorRates = errorrate.ReportOf(n.Report)
	}
	return n.errorRates[module]
}
