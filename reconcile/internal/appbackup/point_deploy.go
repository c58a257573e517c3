package appbackup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/restorepoint"
	"github.com/mesh-control/mesh/schema"
)

// fastSaveRate is in bytes per second. A plan gives up only on data that clearly exceeds the budget.
const fastSaveRate = 200 * units.MB

// PlanDeploy implements [restorepoint.Service].
func (Points) PlanDeploy(ctx context.Context, q extension.Queryer, in restorepoint.Deploy) (planned []restorepoint.Planned, err error) {
	p, err := newPlanner(ctx, q, settings{})
	if err != nil {
		return nil, err
	}
	if p.mesh.Environments[in.Module].Preview || ownmodules.Has(in.Module) {
		return nil, nil
	}
	data, err := p.dataThatDeployCanChange(ctx, in)
	if err != nil {
		return nil, err
	}
	for _, module := range slices.Sorted(maps.Keys(data)) {
		if len(data[module]) == 0 {
			continue
		}
		point := restorepoint.Planned{Request: restorepoint.Request{
			Module: module, Reason: "before " + in.Change(), Parts: data[module], Budget: in.Budget, WithVersion: module == in.Module,
			BeforeJob: len(in.Jobs) > 0,
		}}
		if err := p.assessPoint(ctx, &point); err != nil {
			return nil, err
		}
		planned = append(planned, point)
	}
	return planned, nil
}

// dataThatDeployCanChange returns existing data by its owner. The files are those of the version that ran last, because the
// next one may have other names for them.
func (p *planner) dataThatDeployCanChange(ctx context.Context, in restorepoint.Deploy) (map[string][]api.BackupPart, error) {
	data := map[string][]api.BackupPart{}
	for provision, owner := range p.mesh.Shares[in.Module] {
		data[owner] = append(data[owner], p.withProvision(p.databases(owner), provision)...)
	}
	files, hasRun, err := p.lastFiles(ctx, in.Module)
	if err != nil {
		return nil, err
	}
	if !hasRun {
		return data, nil
	}
	files = slices.DeleteFunc(files, func(part api.BackupPart) bool {
		unresolvable := part.Kind == api.PartPath && len(p.deployed[in.Module]) == 0 && !isProjectPath(in.Module, part.Name)
		return unresolvable || (!in.NewImage && !jobsCanChange(in, part))
	})
	for _, required := range in.Manifest.Requires {
		data[in.Module] = append(data[in.Module], p.withProvision(p.databases(in.Module), required.Name)...)
	}
	data[in.Module] = append(data[in.Module], files...)
	return data, nil
}

// jobsCanChange is false for files that no release job mounts, and only containers with such a job's image do. Another image
// may be a database server, to which the job connects.
func jobsCanChange(in restorepoint.Deploy, part api.BackupPart) bool {
	isDue := func(r schema.Resource) bool { return slices.Contains(in.Jobs, in.Module+"/"+r.ID) }
	writes := func(m schema.Mount) bool {
		return !m.ReadOnly && (m.Volume == part.Name || strings.HasPrefix(m.Source+"/", strings.TrimSuffix(part.Name, "/")+"/"))
	}
	mounted := false
	for _, r := range in.Manifest.Resources {
		if !slices.ContainsFunc(r.Mounts, writes) {
			continue
		}
		isApplication := slices.ContainsFunc(in.Manifest.Resources, func(job schema.Resource) bool { return isDue(job) && job.Image == r.Image })
		if isDue(r) || !isApplication || isOutsideImage(in.Manifest, r.Image) {
			return true
		}
		mounted = true
	}
	return !mounted // it is renamed, or belongs to an image's VOLUME
}

// isOutsideImage identifies an image such as postgres, which can be both the server and the job's client.
func isOutsideImage(manifest schema.Manifest, image string) bool {
	for _, artifact := range manifest.Artifacts {
		if artifact.Upstream != nil && strings.HasSuffix(image, "@"+artifact.Digest) {
			return true
		}
	}
	return false
}

// assessPoint sets a point's fallback, and its obstacle if one is known.
func (p *planner) assessPoint(ctx context.Context, point *restorepoint.Planned) error {
	backups, err := readBackups(ctx, p.q, point.Module)
	if err != nil {
		return err
	}
	points, err := readPoints(ctx, p.q, point.Module)
	if err != nil {
		return err
	}
	point.Fallback = point.Module + " has no backup"
	if len(backups) > 0 {
		point.Fallback = fmt.Sprintf("the newest backup of %s is %s of %s", point.Module, backups[0].ID, backups[0].Time.UTC().Format(time.RFC3339))
	}
	if refusal, ok := errors.AsType[*api.Error](p.checkCanSave(point.Parts)); ok {
		point.Obstacle = refusal.Message
		return nil
	}
	for _, earlier := range points {
		backups = append(backups, earlier.DataBackup)
	}
	point.Obstacle, err = p.predictObstacle(ctx, point.Request, lastSizes(point.Parts, backups))
	return err
}

// lastSizes returns, by node, the size that the parts had when they were last saved.
func lastSizes(parts []api.BackupPart, saved []api.DataBackup) map[string]int64 {
	slices.SortFunc(saved, func(a, b api.DataBackup) int { return b.Time.Compare(a.Time) })
	sizes := map[string]int64{}
	for _, part := range parts {
		for _, backup := range saved {
			if i := indexOfPart(backup.Parts, part); i >= 0 {
				sizes[part.Node] += backup.Parts[i].Bytes
				break
			}
		}
	}
	return sizes
}

func (p *planner) predictObstacle(ctx context.Context, in restorepoint.Request, sizes map[string]int64) (string, error) {
	var total int64
	for _, node := range slices.Sorted(maps.Keys(sizes)) {
		size := sizes[node]
		if total += size; node == dbcluster.AllMembers {
			node = p.cluster.Contact("")
		}
		last, err := delivery.ReadPushed(ctx, p.q, node)
		if err != nil {
			return "", err
		}
		if free := last.Report.Agent.DiskFree; free > 0 && size > free {
			return fmt.Sprintf("%s has %s free for %s of data", node, units.HumanSize(float64(free)), units.HumanSize(float64(size))), nil
		}
	}
	if float64(total) > in.Budget.Seconds()*fastSaveRate {
		return fmt.Sprintf("saving %s would take over %s, which only --backup-timeout allows", units.HumanSize(float64(total)), in.Budget), nil
	}
	return "", nil
}
