package genesis

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/preflight"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// mover moves a running mesh to external servers. Its Installation describes the mesh as it will be.
type mover struct {
	*installSteps
	old    servers.Foundation
	state  moveState
	client *apiclient.Client
}

// moveState is stored on disk so that an interrupted move can resume.
type moveState struct {
	Services external.Services `json:"services"`
	Copying  bool              `json:"copying"`  // the new database may contain a partial copy
	Copied   bool              `json:"copied"`   // the new database is complete, and the old one is locked
	Switched bool              `json:"switched"` // this node runs with the new servers
}

// redirect changes the servers of an unfinished move. Only the database can get another address, and only until it
// has been copied: the other servers are in use earlier.
func (s *moveState) redirect(to external.Services) error {
	allowed := s.Services
	if !s.Copied {
		allowed.Database = to.Database
	}
	if !slices.Equal(to.Describe(), allowed.Describe()) {
		return errors.New("an unfinished move has other addresses: run mesh-genesis move with only --dir to finish it")
	}
	if external.Address(to.Database) != external.Address(s.Services.Database) {
		s.Copying = false
	}
	s.Services = to
	return nil
}

// untouched omits the servers in which the move may have stored data, which would look like another mesh's.
func (s *moveState) untouched() external.Services {
	services := s.Services
	services.S3 = schema.Credential{}
	if s.Copying {
		services.Database = schema.Credential{}
	}
	return services
}

// Move moves the running mesh in Dir to the servers in External, with its data and its nodes. Applications keep
// running; the control plane is unavailable while its database is copied. Run it again to resume.
func (in *Installer) Move(ctx context.Context) error {
	return in.run(func(s *installSteps) error { return s.move(ctx) })
}

func (in *installSteps) move(ctx context.Context) error {
	if err := in.CheckHasEngine(); err != nil {
		return err
	}
	options := in.External
	in.External = ExternalOptions{} // first load the installation as it is
	m := &mover{installSteps: in}
	beforeCopy := func(run func(context.Context) (string, error)) func(context.Context) (string, error) {
		return func(ctx context.Context) (string, error) {
			if m.state.Copied {
				return "skipped: already done", nil
			}
			return run(ctx)
		}
	}
	defer func() {
		if m.client != nil {
			m.client.Close()
		}
	}()
	return in.RerunPhases(ctx,
		journal.Phase{Name: "check", Run: func(ctx context.Context) (string, error) { return m.prepare(ctx, options) }},
		journal.Phase{Name: "source", Run: beforeCopy(m.publishSource)},
		journal.Phase{Name: "storage", Run: beforeCopy(m.moveRegistry)},
		journal.Phase{Name: "broker", Run: beforeCopy(m.announceBroker)},
		journal.Phase{Name: "data", Run: beforeCopy(m.copyDatabase)},
		journal.Phase{Name: "switch", Run: m.switchServers},
		journal.Phase{Name: "nodes", Run: m.finish},
	)
}

// prepare checks the mesh and the new servers, and records that a move is in progress.
func (m *mover) prepare(ctx context.Context, options ExternalOptions) (string, error) {
	m.old, m.client = m.Servers, m.APIClient()
	m.state.Services = m.Services
	err := files.ReadJSON(m.Layout().MoveStateFile(), &m.state)
	resuming := err == nil
	if !resuming && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	if m.Services, err = options.Apply(m.state.Services); err != nil {
		return "", err
	}
	if missing := m.Services.Missing(); len(missing) > 0 {
		return "", fmt.Errorf("all servers move together: pass %s", strings.Join(missing, ", "))
	}
	m.Foundation = FoundationContainers
	m.InitFoundationConfig(m.Keys)
	if resuming {
		err = m.resume(ctx)
	} else if err = m.checkMove(ctx, false); err != nil {
		err = fmt.Errorf("nothing was changed: %w", err)
	}
	if err != nil {
		return "", err
	}
	m.state.Services = m.Services
	return "the mesh and the external servers are ready", m.saveState()
}

// resume repeats the checks unless the database has been copied: the mesh and the servers may have changed since.
func (m *mover) resume(ctx context.Context) error {
	if err := m.state.redirect(m.Services); err != nil || m.state.Copied {
		return err
	}
	if !m.old.External.HasDatabase() {
		if err := m.old.UnlockDatabase(ctx); err != nil {
			return err
		}
	}
	if err := m.checkMove(ctx, true); err != nil {
		return fmt.Errorf("cannot resume the move yet: %w", err)
	}
	return nil
}

func (m *mover) checkMove(ctx context.Context, resuming bool) error {
	if len(m.old.External.Missing()) == 0 {
		return errors.New("the mesh already uses external servers; mesh control-plane set changes their addresses and passwords")
	}
	target := m.preflightTarget()
	if resuming {
		target.External = m.state.untouched()
	}
	var problems []error
	for _, check := range target.CheckExternal(ctx) {
		switch check.Level {
		case preflight.Fail:
			problems = append(problems, fmt.Errorf("%s; %s", check.Message, check.Fix))
		case preflight.Warn:
			fmt.Fprintf(m.Out, "        warning: %s; %s\n", check.Message, check.Fix)
		}
	}
	if _, err := api.ControlPlaneList.Do(ctx, m.client, api.None{}); err != nil {
		return errors.Join(append(problems, fmt.Errorf("the controller must be running and upgraded to this release: %w", err))...)
	}
	nodes, err := api.NodeList.Do(ctx, m.client, api.None{})
	if resuming { // the storage phase pushes this node again if its registry failed to start
		nodes.Nodes = slices.DeleteFunc(nodes.Nodes, func(n api.Node) bool {
			return n.Name == m.Node && (n.State == api.NodeFailed || n.State == api.NodeRolledBack)
		})
	}
	return errors.Join(append(problems, err, checkNodesCanFollow(nodes.Nodes))...)
}

// checkNodesCanFollow refuses a move that would strand a node, or push changes that the operator has not.
func checkNodesCanFollow(nodes []api.Node) error {
	var problems []error
	for _, node := range nodes {
		if node.State != api.NodeApplied {
			problems = append(problems, fmt.Errorf("node %s is %s: push it, or forget it if it is gone", node.Name, node.State))
		} else if slices.ContainsFunc(node.Reasons, func(r api.Reason) bool { return r.Code == api.ReasonHostOutdated }) {
			problems = append(problems, fmt.Errorf("the host on node %s cannot change brokers: upgrade it", node.Name))
		}
	}
	return errors.Join(problems...)
}

func (m *mover) saveState() error { return fsutil.WriteJSON(m.Layout().MoveStateFile(), m.state) }

func (m *mover) removeState() error { return os.Remove(m.Layout().MoveStateFile()) }
