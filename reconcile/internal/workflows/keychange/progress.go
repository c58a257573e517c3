package keychange

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/machines/dispatch"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// requestedBy is recorded in place of an operator.
const requestedBy = "new keys"

// restartAcceptTimeout is how long a restart waits for its host, before it is sent again.
const restartAcceptTimeout = 15 * time.Minute

// nodeUpdate is the stored progress of one node. Each module is sent once, and then restarted if it needs that.
type nodeUpdate struct {
	Started  bool                   `json:"started,omitempty"` // the builder has been issued again
	Unsent   []string               `json:"unsent,omitempty"`
	Sent     map[string]*sentModule `json:"sent,omitempty"`
	Obstacle string                 `json:"obstacle,omitempty"` // set while nothing can proceed
}

type sentModule struct {
	Generation int64    `json:"generation"`
	Restart    []string `json:"restart,omitempty"` // the resources that have read a secret file before it changed
	Command    string   `json:"command,omitempty"` // their restart
}

func readUpdates(ctx context.Context, q extension.Queryer) (byNode map[string]*nodeUpdate, _ error) {
	return store.Value[map[string]*nodeUpdate](ctx, q, "list the nodes that need new credentials",
		`SELECT jsonb_object_agg(node, progress) FROM mesh.key_updates`)
}

func (u *nodeUpdate) remaining() []string {
	return slices.Sorted(slices.Values(slices.AppendSeq(slices.Clone(u.Unsent), maps.Keys(u.Sent))))
}

func (u *nodeUpdate) isDone() bool { return u.Started && len(u.remaining()) == 0 }

func (u *nodeUpdate) markSent(module string, sent *sentModule) {
	u.skip(module)
	if u.Sent == nil {
		u.Sent = map[string]*sentModule{}
	}
	u.Sent[module] = sent
}

func (u *nodeUpdate) skip(module string) {
	u.Unsent = slices.DeleteFunc(u.Unsent, func(other string) bool { return other == module })
}

func (u *nodeUpdate) save(ctx context.Context, tx pgx.Tx, node string) (err error) {
	if u.isDone() {
		_, err = tx.Exec(ctx, `DELETE FROM mesh.key_updates WHERE node = $1`, node)
	} else {
		_, err = tx.Exec(ctx, `
INSERT INTO mesh.key_updates AS u VALUES ($1, $2) ON CONFLICT (node) DO UPDATE SET progress = $2 WHERE u.progress <> $2`, node, u)
	}
	if err != nil {
		return fmt.Errorf("store the progress of node %s: %w", node, err)
	}
	return nil
}

// advanceSent forgets the modules that have ended their update. The node's status reports those that have failed.
func (u *nodeUpdate) advanceSent(ctx context.Context, c *extension.Context, tx pgx.Tx, node nodeState) error {
	for module, sent := range u.Sent {
		done, err := sent.advance(ctx, c, tx, node, module)
		if err != nil {
			return err
		}
		if done {
			delete(u.Sent, module)
		}
	}
	return nil
}

func (s *sentModule) advance(ctx context.Context, c *extension.Context, tx pgx.Tx, node nodeState, module string) (done bool, err error) {
	switch outcome, _ := node.pushed.Report.ModuleOutcome(module, s.Generation); {
	case !node.pushed.Has(module):
		return true, nil
	case outcome == "":
		return false, nil
	case outcome != api.NodeApplied || len(s.Restart) == 0:
		return true, nil
	}
	if s.Command != "" {
		state, ended, err := dispatch.ReadState(ctx, tx, s.Command)
		if err != nil {
			return false, err
		}
		if state != command.StateExpired {
			return ended, nil
		}
	}
	s.Command, err = c.Commands.Enqueue(ctx, tx, extension.Command{
		Node: node.Name, Kind: command.Restart.Name, Payload: command.RestartIn{Resources: s.Restart},
		By: requestedBy, NotAfter: c.Clock.Now().Add(restartAcceptTimeout),
	})
	return false, err
}

// resourcesToRestart returns the containers and services that would keep using the old value of one of their module's secret files.
func resourcesToRestart(last, next parts.Set, module string) (ids []string) {
	if module == "postgres" { // its provisioner applies the files to the running server
		return nil
	}
	resources := next.ResourcesOf(module)
	hasNewValue := func(file schema.Resource) bool {
		old, _ := last.Resource(file.ID)
		return file.Sealed != nil && (old.Sealed == nil || !isSameValue(*old.Sealed, *file.Sealed))
	}
	if !slices.ContainsFunc(resources, hasNewValue) {
		return nil
	}
	for _, r := range resources {
		keepsRunning := r.Type == schema.TypeService || (r.Type == schema.TypeContainer && !r.RunOnce)
		if keepsRunning && parts.SameResource(last, next, r.ID) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// isSameValue is also true for a value that was only sealed to another key.
func isSameValue(a, b schema.Sealed) bool {
	first, _ := pki.ParseSealInfo(a.Info)
	second, _ := pki.ParseSealInfo(b.Info)
	return first.Version == second.Version || moduleversion.NodeSecret{Sealed: a}.ValueID() == moduleversion.NodeSecret{Sealed: b}.ValueID()
}
