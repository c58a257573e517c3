package releases

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// stopsForData reports whether the release is refused if it would delete data outside volumes.
func (r *release) stopsForData() bool {
	return (r.Kind == api.ReleaseDeploy && !r.Part.Whole) || r.Counts != nil
}

// requestScans asks all nodes at once, before the first step. Their reports would miss the latest writes.
func (r *runner) requestScans(ctx context.Context, tx pgx.Tx, p *planned) error {
	if r.scanner.outcomes == nil || ownmodules.Has(r.Module) || (!r.stopsForData() && !r.NoBackup) {
		return nil
	}
	isPreview := sync.OnceValues(func() (bool, error) { return inventory.IsPreview(ctx, tx, r.Module) })
	r.Scans = scans{Commands: map[string]string{}, Reported: map[string]map[string][]string{}}
	for _, s := range p.steps {
		report := p.Nodes[s.Node].Report
		if (s.Kind != api.StepReplica && s.Kind != api.StepRemove) || !p.Reachable(s.Node) {
			continue
		}
		in := written.ScanIn{Module: r.Module, Containers: p.replacedContainers(s.Node)}
		if len(in.Containers) == 0 {
			continue
		}
		preview, err := isPreview()
		if err != nil {
			return err
		}
		in.NoPoint = r.NoBackup || preview
		request := scanRequest{owner: r, in: in}
		r.scanner.unsent[s.Node] = append(r.scanner.unsent[s.Node], request)
		r.Scans.Commands[s.Node] = ""
		if len(written.ReportOf(report).Paths) > 0 {
			r.Scans.Reported[s.Node] = in.Containers
		}
	}
	return nil
}

// replacedContainers returns the value of [written.ScanIn.Containers].
func (p *planned) replacedContainers(node string) map[string][]string {
	last := p.Nodes[node].Set
	next := p.Targets[node].State
	module := p.Module
	replaced := map[string][]string{}
	migrates := sync.OnceValue(func() bool { return plan.Migrates(module, p.planSteps, last, next) })
	for old := range last.Each(module) {
		envChanges := next.AnyResource(module, func(file *schema.Resource) bool {
			return slices.Contains(old.EnvFiles, file.Path) && !parts.SameResource(last, next, file.ID)
		})
		if old.Type != schema.TypeContainer || (!envChanges && parts.SameResource(last, next, old.ID)) {
			continue
		}
		successor, _ := next.Resource(old.ID)
		rules := schema.PathRulesOf(successor.Labels)
		replaced[old.ID] = slices.Concat(rules.Keep, rules.Discard)
		for _, m := range successor.Mounts {
			if projectdir.NameOf(module, m) != "" && !m.ReadOnly && (m.Disposable || !migrates()) {
				replaced[old.ID] = append(replaced[old.ID], path.Clean(m.Target))
			}
		}
	}
	return replaced
}

// revokeNoPoint keeps the --no-backup of a failed release from applying to the next change.
func (r *runner) revokeNoPoint(ctx context.Context) error {
	if !r.NoBackup || r.Failure == "" {
		return nil
	}
	existing, err := delivery.ReadPushedBriefly(ctx, r.tx, sortedKeys(r.Scans.Commands))
	if err != nil {
		return err
	}
	for _, node := range sortedKeys(existing) {
		_, err := r.ext.Commands.Enqueue(ctx, r.tx, extension.Command{
			Node: node, Kind: command.ScanWritten.Name, Payload: written.ScanIn{Module: r.Module}, By: r.By, NotAfter: r.now.Add(stepTimeout),
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitScans reports whether a host has yet to respond. It fails a deploy that would delete data.
func (r *runner) awaitScans(ctx context.Context) (waiting bool, _ error) {
	if len(r.Scans.Commands) > 0 && r.Scans.Deadline.IsZero() {
		if err := r.scanner.send(ctx, r.tx); err != nil {
			return false, err
		}
	}
	if r.scanner.outcomes == nil || r.Scans.Done || r.Failure != "" {
		return false, nil
	}
	var found []api.WrittenPath
	var warnings []string
	var failure string
	for _, node := range sortedKeys(r.Scans.Commands) {
		scan, err := r.scanner.read(ctx, r.tx, r.Scans.Commands[node], r.By)
		if err != nil {
			return false, err
		}
		if !scan.Ended && (scan.State == command.StateAccepted || r.now.Before(r.Scans.Deadline)) && !slices.Contains(r.unreachable, node) {
			maps.Copy(r.scanner.awaited, r.Scans.Commands)
			return true, nil
		}
		result := scan.resultOf(r.Module)
		if result.TimedOut && r.stopsForData() {
			r.skipRemaining("nothing was changed, because " + node + " could not list the files outside volumes in time; " +
				"name their directory in mesh volume add or mesh volume discard")
			return false, nil
		}
		// A silent node, or one whose owner has turned scans off, must not stop every deploy. Its host carries the data over.
		hasTried := scan.State == command.StateSucceeded || (scan.State == command.StateFailed && scan.Reason != command.Refused)
		if result.Failure != "" && hasTried {
			failure = fmt.Sprintf("nothing was changed, because %s could not list the files outside volumes: %s; "+
				"try again, or first run mesh stop %s, which saves them in a restore point", node, result.Failure, r.Module)
		}
		paths := onNode(node, result.Paths)
		if result.Failure != "" {
			warnings = append(warnings, fmt.Sprintf("%s was not checked for data outside volumes: %s", node, result.Failure))
			known, err := inventory.ReadPaths(ctx, r.tx, r.Module)
			if err != nil {
				return false, err
			}
			paths = reportedData(known, node, r.Scans.Reported[node])
		}
		found = append(found, paths...)
	}
	r.Scans.Done = true
	r.Warnings = append(r.Warnings, warnings...)
	if !r.stopsForData() {
		return false, nil
	}
	if len(found) > 0 {
		if err := r.stopForData(ctx, found); err != nil {
			return false, err
		}
	}
	if failure != "" && r.Failure == "" { // reported data has a better remedy
		r.skipRemaining(failure)
	}
	return false, nil
}

func onNode(node string, paths []written.Path) (found []api.WrittenPath) {
	for _, p := range paths {
		found = append(found, api.WrittenPath{
			Node: node, Resource: p.Resource, Path: p.Path, Files: p.Files, Bytes: p.Bytes, Database: p.Database, Startup: p.Startup, Storable: p.Storable,
		})
	}
	return found
}

// reportedData returns the reported files that a release would delete on a node. replaced is its [written.ScanIn.Containers].
func reportedData(known inventory.Paths, node string, replaced map[string][]string) []api.WrittenPath {
	return slices.DeleteFunc(slices.Clone(known.Written), func(file api.WrittenPath) bool {
		covered, isReplaced := replaced[file.Resource]
		return file.Node != node || !isReplaced || written.Covers(covered, file.Path)
	})
}

func (r *runner) stopForData(ctx context.Context, found []api.WrittenPath) error {
	if cause := r.describeUncollected(found); cause != "" {
		r.skipRemaining(cause)
		return nil
	}
	known, err := inventory.ReadPaths(ctx, r.tx, r.Module)
	if err != nil {
		return err
	}
	found, err = r.undecidedData(ctx, r.tx, known, found)
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return nil
	}
	r.Written = found
	r.skipRemaining("nothing was changed, because the deploy would delete data outside volumes\n  " + strings.Join(compose.DescribeWritten(found), "\n  "))
	return nil
}

// undecidedData returns the files for which the release stops, among those that it would delete.
func (r *release) undecidedData(ctx context.Context, q extension.Queryer, known inventory.Paths, found []api.WrittenPath) ([]api.WrittenPath, error) {
	found = plan.UndecidedData(r.Targets, known, found)
	if len(found) == 0 {
		return nil, nil
	}
	isPreview, err := inventory.IsPreview(ctx, q, r.Module)
	if err != nil {
		return nil, err
	}
	if isPreview {
		return nil, nil
	}
	return found, nil
}

// DescribeWrittenPoints names the restore points that hosts have written during a release. It omits those that have only
// data which a restore replaces with the given parts, because following their hint would undo that restore.
func DescribeWrittenPoints(ctx context.Context, q extension.Queryer, r api.Release, restored ...api.BackupPart) (notes []string, _ error) {
	since := map[string]int64{}
	for _, s := range r.Steps {
		if s.Generation > 0 && s.Module == r.Module {
			since[s.Node] = cmp.Or(since[s.Node], s.Generation)
		}
	}
	points, err := inventory.WrittenPoints(ctx, q, since)
	if err != nil {
		return nil, err
	}
	for _, node := range sortedKeys(points) {
		for _, point := range points[node] {
			if point.Module == r.Module && !isReplaced(point, node, restored) {
				notes = append(notes, point.Describe(node))
			}
		}
	}
	return notes, nil
}

func isReplaced(point written.Point, node string, restored []api.BackupPart) bool {
	for _, p := range point.Paths {
		volume := written.VolumeName(path.Base(p.Resource), p.Path)
		if !slices.ContainsFunc(restored, func(part api.BackupPart) bool { return part.Node == node && part.Name == volume }) {
			return false
		}
	}
	return len(point.Paths) > 0
}
