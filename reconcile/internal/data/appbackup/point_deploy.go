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
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/data/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/data/restorepoint"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// fastSaveRate is in bytes per second. A plan gives up only on data that clearly exceeds the budget.
const fastSaveRate = 200 * units.MB

// maxRoutineFileBytes limits each volume or path in the point of an ordinary build. It suffices for most SQLite databases, and
// keeps a deploy from copying an archive of uploads.
const maxRoutineFileBytes = 250 * units.MB

// PlanDeploy implements [restorepoint.Service].
func (Points) PlanDeploy(ctx context.Context, q extension.Queryer, in restorepoint.Deploy) (planned []restorepoint.Planned, err error) {
	p, err := newPlanner(ctx, q, settings{})
	if err != nil {
		return nil, err
	}
	if p.Mesh.Environments[in.Module].Preview || ownmodules.Has(in.Module) {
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
		if !in.Migrates() && !in.Required {
			p.limitFiles(&point)
		}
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
	for provision, owner := range p.Mesh.Shares[in.Module] {
		data[owner] = append(data[owner], p.WithProvision(p.Databases(owner), provision)...)
	}
	files, hasRun, err := p.lastFiles(ctx, in.Module)
	if err != nil {
		return nil, err
	}
	if !hasRun {
		return data, nil
	}
	onlyJobs := len(in.Jobs) > 0 && !in.NewImage && in.Manifest.RestorePoints != schema.RestorePointsRequired
	files = slices.DeleteFunc(files, func(part api.BackupPart) bool {
		unresolvable := part.Kind == api.PartPath && len(p.Deployed[in.Module]) == 0 && !isProjectPath(in.Module, part.Name)
		return unresolvable || (onlyJobs && !jobsCanChange(in, part))
	})
	for _, required := range in.Manifest.Requires {
		data[in.Module] = append(data[in.Module], p.WithProvision(p.Databases(in.Module), required.Name)...)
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

// limitFiles leaves large files out of a point, and all those of a node that cannot apply the limit.
func (p *planner) limitFiles(point *restorepoint.Planned) {
	point.Parts = slices.DeleteFunc(point.Parts, func(part api.BackupPart) bool {
		if !survey.IsFile(part) {
			return false
		}
		if p.CheckCapability(part.Node, command.CapabilityFileLimit, "to limit a restore point") != nil {
			point.Gap = part.Node + " lacks restic, or has an older mesh-host"
			return true
		}
		point.MaxFileBytes = maxRoutineFileBytes
		return false
	})
}

// describeLargeFiles returns the gap of a point whose hosts have left out files, or "".
func (r *run) describeLargeFiles() string {
	if len(r.LeftOut) == 0 {
		return ""
	}
	return fmt.Sprintf(`the restore point lacks the %s, of over %s; "restore-points": %q in module.json saves any size`,
		strings.Join(r.LeftOut, ", "), units.HumanSize(float64(r.Saving.MaxFileBytes)), schema.RestorePointsRequired)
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
	point.Obstacle, err = p.predictObstacle(ctx, point.Request, lastSizes(point.Request, backups))
	return err
}

// lastSizes returns, by node, the size that the parts had when they were last saved.
func lastSizes(in restorepoint.Request, saved []api.DataBackup) map[string]int64 {
	slices.SortFunc(saved, func(a, b api.DataBackup) int { return b.Time.Compare(a.Time) })
	sizes := map[string]int64{}
	for _, part := range in.Parts {
		if survey.IsFile(part) && in.MaxFileBytes > 0 { // its node leaves it out if it is large
			continue
		}
		for _, backup := range saved {
			if i := survey.IndexOfPart(backup.Parts, part); i >= 0 {
				sizes[part.Node] += backup.Parts[i].Bytes
				break
			}
		}
	}
	return sizes
}

func (p *planner) predictObstacle(ctx context.Context, in restorepoint.Request, sizes map[string]int64) (string, error) {
	stopped, err := inventory.Stopped(ctx, p.q)
	if err != nil {
		return "", err
	}
	for _, part := range in.Parts {
		if slices.Contains(stopped, part.Provider) {
			return part.Provider + " is stopped", nil
		}
	}
	var total int64
	for _, node := range slices.Sorted(maps.Keys(sizes)) {
		size := sizes[node]
		if total += size; node == dbcluster.AllMembers {
			node = p.Cluster.Contact("")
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
		return fmt.Sprintf(`saving %s would take over %s, which needs --backup-timeout or "restore-points": "required"`,
			units.HumanSize(float64(total)), in.Budget), nil
	}
	return "", nil
}
