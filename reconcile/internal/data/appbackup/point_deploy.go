package appbackup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
	"github.com/mesh-control/mesh/schema"
)

// A point has only the databases of a volume or path that exceeds its limit. That keeps it from copying an archive of uploads.
const (
	maxRoutineFileBytes = 250 * units.MB // before an ordinary build
	maxQuickFileBytes   = 6 * units.GB   // before a new outside image, and every hour
)

// PlanDeploy implements [restorepoint.Service].
func (Points) PlanDeploy(ctx context.Context, q extension.Queryer, in restorepoint.Deploy) (planned []restorepoint.Planned, err error) {
	taken, err := survey.TakeOf(ctx, q, in.Module)
	if err != nil {
		return nil, err
	}
	p := &planner{Survey: *taken, q: q}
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
		if !in.Required {
			p.limitPoint(&point, in)
		}
		if point.Fallback, err = describeNewestBackup(ctx, q, module); err != nil {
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

// limitPoint reduces a point that nobody has required in full. The databases stay at any size.
func (p *planner) limitPoint(point *restorepoint.Planned, in restorepoint.Deploy) {
	point.Parts = slices.DeleteFunc(point.Parts, func(part api.BackupPart) bool {
		if !survey.IsFile(part) {
			return false
		}
		switch {
		case p.IsLost(part.Node): // one replica must not prevent the deploy of the others
			point.Gap = part.Node + " is unreachable"
			return true
		case !p.canLimitFiles(part.Node), len(in.Jobs) > 0:
		case in.NewImage:
			point.MaxFileBytes = maxQuickFileBytes
		default:
			point.MaxFileBytes = maxRoutineFileBytes
		}
		return false
	})
}

func (p *planner) canLimitFiles(node string) bool {
	return slices.ContainsFunc(p.Mesh.Nodes, func(n compose.Node) bool {
		return n.Name == node && slices.Contains(n.Capabilities, command.CapabilityFileLimit)
	})
}

// describeLargeFiles returns the gap of a point whose hosts have left out large volumes without a database, or "".
func (r *run) describeLargeFiles() string {
	if len(r.LeftOut) == 0 {
		return ""
	}
	return fmt.Sprintf(`the restore point lacks the %s, of over %s; "restore-points": %q in module.json saves any size`,
		strings.Join(r.LeftOut, ", "), units.HumanSize(float64(r.Saving.MaxFileBytes)), schema.RestorePointsRequired)
}

func describeNewestBackup(ctx context.Context, q extension.Queryer, module string) (string, error) {
	backups, err := readBackups(ctx, q, module)
	if err != nil {
		return "", err
	}
	if len(backups) == 0 {
		return module + " has no backup", nil
	}
	return fmt.Sprintf("the newest backup of %s is %s of %s", module, backups[0].ID, backups[0].Time.UTC().Format(time.RFC3339)), nil
}
