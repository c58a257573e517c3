package appbackup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
)

// savedState is a backup or restore point.
type savedState struct {
	api.DataBackup
	point *storedPoint // nil for a backup
	run   *run         // that wrote it; nil if that is no longer stored
}

func (s savedState) String() string {
	if s.point != nil {
		return "restore point " + s.ID
	}
	return "backup " + s.ID
}

// isCompleteAt reports whether no later change can have reached the state. A backup has the time of its start, and a point that of its end.
func (s savedState) isCompleteAt(at time.Time) bool {
	if s.point == nil && s.run != nil && (s.run.Ended.IsZero() || s.run.Ended.After(at)) {
		return false
	}
	return !s.Time.After(at)
}

// isSelectableByTime reports whether the state is one that the module's data had. Any other can be selected only by its ID.
func (s savedState) isSelectableByTime() bool {
	if s.point == nil {
		return true
	}
	fromContainer := slices.ContainsFunc(s.Parts, func(part api.BackupPart) bool { return strings.HasPrefix(part.Snapshot, written.SnapshotPrefix) })
	return !s.point.Leftover && !s.point.Ignored && !fromContainer
}

// readSavedStates returns a module's backups and restore points, newest first.
func readSavedStates(ctx context.Context, q extension.Queryer, module string) ([]savedState, error) {
	backups, err := readBackups(ctx, q, module)
	if err != nil {
		return nil, err
	}
	points, err := readPoints(ctx, q, module)
	if err != nil {
		return nil, err
	}
	var states []savedState
	for _, backup := range backups {
		states = append(states, savedState{DataBackup: backup})
	}
	for _, point := range points {
		states = append(states, savedState{DataBackup: point.DataBackup, point: &point})
	}
	runs, err := queryRuns(ctx, q, `WHERE module = $1 AND kind <> ALL($2)`, module, []string{api.RunScan, api.RunTrial})
	if err != nil {
		return nil, err
	}
	for i, state := range states {
		if at := slices.IndexFunc(runs, func(r *run) bool { return r.ID == state.ID }); at >= 0 {
			states[i].run = runs[at]
		}
	}
	slices.SortStableFunc(states, func(a, b savedState) int { return b.Time.Compare(a.Time) })
	return states, nil
}

// withoutPredecessors omits the states of earlier modules of the same name. A name that is not in use means the last module that had it.
func (p *planner) withoutPredecessors(ctx context.Context, module string, states []savedState) ([]savedState, error) {
	removals, err := moduledata.RemovalTimes(ctx, p.q, module)
	if err != nil {
		return nil, err
	}
	if inUse := len(p.Assigned[module]) > 0 || len(p.PresentData(module)) > 0; !inUse && len(removals) > 0 {
		removals = removals[1:]
	}
	if len(removals) == 0 {
		return states, nil
	}
	return slices.DeleteFunc(states, func(state savedState) bool { return !state.Time.After(removals[0]) }), nil
}

// neededData is the data that a caller wants from the past.
type neededData interface {
	fmt.Stringer
	// isIn reports whether a state has the data. byTime is false if the operator has chosen that state.
	isIn(state savedState, byTime bool) bool
}

// chooseByTime returns the last state that has the data and was complete at a time. states are newest first.
func chooseByTime(module string, states []savedState, needed neededData, at time.Time) (found api.FoundBackup, _ error) {
	var oldest *savedState
	for _, state := range states {
		switch {
		case !state.isSelectableByTime() || !needed.isIn(state, true):
		case state.isCompleteAt(at):
			return api.FoundBackup{ID: state.ID, Time: state.Time, Point: state.point != nil, Unfinished: found.Unfinished}, nil
		case !state.Time.After(at):
			found.Unfinished = state.ID
			oldest = &state
		default:
			oldest = &state
		}
	}
	refusal := &api.Error{
		Code: api.CodeNotFound, Message: fmt.Sprintf("no backup or restore point of %s has %s", module, needed),
		Remedy: "mesh backup ls " + module + " lists what there is; pass an ID from there to --at",
	}
	if oldest != nil {
		refusal.Message += " from before " + at.UTC().Format(time.RFC3339)
		refusal.Remedy = fmt.Sprintf("the oldest is of %s; to use it, pass --at %s", oldest.Time.UTC().Format(time.RFC3339), oldest.ID)
	}
	return api.FoundBackup{}, refusal
}

// chooseByID returns the state with an ID, if it has the data.
func chooseByID(module string, states []savedState, needed neededData, id string) (savedState, error) {
	i := slices.IndexFunc(states, func(state savedState) bool { return state.ID == id })
	switch {
	case i < 0:
		return savedState{}, &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("%s has no backup or restore point %.70s", module, id), Remedy: "mesh backup ls " + module + " --refresh",
		}
	case !needed.isIn(states[i], false):
		return savedState{}, &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("%s lacks %s; it contains %s", states[i], needed, api.DescribeParts(states[i].Parts)),
			Remedy: "pass a time to --at, or another ID from mesh backup ls " + module,
		}
	}
	return states[i], nil
}

func validateFind(in api.BackupFindIn) error {
	switch {
	case !moduleName.MatchString(in.Module):
		return fmt.Errorf("%.70q is not a module's name", in.Module)
	case in.At.IsZero() == (in.Backup == ""):
		return errors.New("expected either a time or the ID of a backup")
	case in.Database != nil && in.File != nil, in.Only != "" && (in.Database != nil || in.File != nil):
		return errors.New(`expected at most one of "only", "database" and "file"`)
	case in.Only != "" && in.Only != api.OnlyFiles && in.Only != api.OnlyDatabase:
		return fmt.Errorf("only %.20q: expected %s or %s", in.Only, api.OnlyFiles, api.OnlyDatabase)
	case in.File != nil && !strings.HasPrefix(in.File.Path, "/"):
		return fmt.Errorf("%.200q is not an absolute path in the container", in.File.Path)
	}
	return nil
}

func findBackup(ctx context.Context, c *extension.MethodContext, in api.BackupFindIn) (none api.FoundBackup, _ error) {
	p, err := newPlanner(ctx, c.Tx, settings{})
	if err != nil {
		return none, err
	}
	var needed neededData
	switch {
	case in.Database != nil:
		needed, err = p.needDump(api.DatabaseRef{Module: in.Module, Provision: in.Database.Provision, Extra: in.Database.Extra})
	case in.File != nil:
		needed, err = p.needFiles(api.TunnelCopyIn{Module: in.Module, Resource: in.File.Resource, Node: in.File.Node, Path: in.File.Path})
	default:
		needed = neededRestore{p: p, module: in.Module, only: in.Only}
	}
	if err != nil {
		return none, err
	}
	states, err := readSavedStates(ctx, c.Tx, in.Module)
	if err != nil {
		return none, err
	}
	if in.Backup == "" {
		states, err = p.withoutPredecessors(ctx, in.Module, states)
		if err != nil {
			return none, err
		}
		return chooseByTime(in.Module, states, needed, in.At)
	}
	state, err := chooseByID(in.Module, states, needed, in.Backup)
	return api.FoundBackup{ID: state.ID, Time: state.Time, Point: state.point != nil}, err
}
