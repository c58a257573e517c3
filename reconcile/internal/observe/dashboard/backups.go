package dashboard

import (
	"fmt"
	"net/url"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// dataPage shows a module's databases, volumes and backups.
func dataPage(r *request) (page, error) {
	header, err := r.loadModule("Data")
	if err != nil {
		return page{}, err
	}
	databases, err := listIfAllowed(r, api.DatabaseList, api.None{})
	if err != nil {
		return page{}, err
	}
	volumes, err := listIfAllowed(r, api.VolumeList, api.VolumeListIn{Module: header.Module})
	if err != nil {
		return page{}, err
	}
	status, err := listIfAllowed(r, api.BackupStatusShow, api.None{})
	if err != nil {
		return page{}, err
	}
	list, hasTarget, err := r.listBackups()
	if err != nil {
		return page{}, err
	}
	sizes, err := call(r, api.BackupSizes, api.BackupModuleIn{Module: header.Module})
	if err != nil {
		return page{}, err
	}
	var summary api.ModuleBackups
	if i := slices.IndexFunc(status.Modules, func(m api.ModuleBackups) bool { return m.Module == header.Module }); i >= 0 {
		summary = status.Modules[i]
	}
	points := slices.DeleteFunc(slices.Clone(list.Points), func(p api.RestorePoint) bool { return p.Ignored && r.Query("all") == "" })
	backups, pages, err := paginate(r, list.Backups)
	owned := slices.DeleteFunc(append(databases.Databases, databases.Superseded...), func(d api.Database) bool { return d.Module != header.Module })
	return page{template: "data", Title: "Data of " + header.Module, Data: struct {
		moduleHeader
		Databases []databaseRow
		Volumes   []volumeRow
		Points    []api.RestorePoint
		Hidden    int // points of ignored files
		NoTarget  bool
		LastRun   *api.BackupRun
		Backups   []api.DataBackup
		Pager     pager
	}{
		header, databaseRows(owned, sizes.Parts), volumeRows(volumes.Volumes, sizes.Parts), points, len(list.Points) - len(points),
		!hasTarget, summary.LastRun, backups, pages,
	}}, err
}

// databaseRow and volumeRow have a Size if the module uses them.
type (
	databaseRow struct {
		api.Database
		Size  *api.DataSize
		Extra string // the short name of an extra database
	}
	volumeRow struct {
		api.Volume
		Size *api.DataSize
	}
)

// databaseRows merges two lists, because an operator who is limited to the module gets only the sizes.
func databaseRows(listed []api.Database, sizes []api.DataSize) (rows []databaseRow) {
	for _, size := range sizes {
		if size.Kind != api.PartDatabase {
			continue
		}
		row := databaseRow{api.Database{Name: size.Name, Provision: size.Provision, Provider: dbcluster.Argument(size.Provider + "@" + size.Node)}, &size, ""}
		rows, listed = append(rows, row), slices.DeleteFunc(listed, func(d api.Database) bool {
			return d.Name == row.Name && dbcluster.Argument(d.Provider) == row.Provider
		})
		for _, extra := range size.Extras {
			size.Bytes -= extra.Bytes
			row.Name, row.Extra = schema.ExtraDatabaseName(size.Name, extra.Name), extra.Name
			row.Size = &api.DataSize{Bytes: extra.Bytes, Measured: true}
			rows = append(rows, row)
		}
	}
	for _, d := range listed {
		rows = append(rows, databaseRow{Database: d})
	}
	return rows
}

// volumeRows is like databaseRows, and includes the module's data directories.
func volumeRows(listed []api.Volume, sizes []api.DataSize) (rows []volumeRow) {
	for _, v := range listed {
		rows = append(rows, volumeRow{Volume: v})
	}
	for _, size := range sizes {
		switch i := slices.IndexFunc(listed, func(v api.Volume) bool { return v.Node == size.Node && v.HasName(size.Name) }); {
		case size.Kind == api.PartDatabase:
		case i >= 0:
			rows[i].Size = &size
		default:
			rows = append(rows, volumeRow{api.Volume{Name: size.Name, InUse: true, Node: size.Node}, &size})
		}
	}
	return rows
}

// listBackups lists the backups of the module in the path.
func (r *request) listBackups() (list api.DataBackups, hasTarget bool, err error) {
	list, err = call(r, api.BackupList, api.BackupModuleIn{Module: r.module()})
	if api.HasCode(err, api.CodeConflict) {
		return list, false, nil
	}
	return list, true, err
}

func backupsPage(r *request) (page, error) {
	status, err := call(r, api.BackupStatusShow, api.None{})
	if err != nil {
		return page{}, err
	}
	mesh, err := call(r, api.BackupShow, api.None{})
	if err != nil {
		return page{}, err
	}
	modules, pages, err := paginate(r, status.Modules)
	return page{template: "backups", Title: "Backups", Data: struct {
		api.BackupStatus
		Key   *api.RecoveryKey
		Rows  []api.ModuleBackups
		Pager pager
	}{status, mesh.Key, modules, pages}}, err
}

func describeRetention(policy api.BackupPolicy) string {
	keep := policy.Keep
	text := fmt.Sprintf("the last %d, %d daily, %d weekly and %d monthly", keep.Last, keep.Daily, keep.Weekly, keep.Monthly)
	if policy.KeepHours != nil && *policy.KeepHours > 0 {
		text += fmt.Sprintf(", and all for %d hours", *policy.KeepHours)
	}
	return text
}

func backupRunURL(run api.BackupRun) string {
	return "/backups/" + url.PathEscape(run.Module) + "/" + url.PathEscape(run.ID)
}

var runTitles = map[string]string{
	api.RunBackup: "Backup", api.RunScan: "Scan", api.RunRestore: "Restore", api.RunMove: "Move", "import": "Import",
	api.RunPoint: "Restore point", api.RunDeletion: "Deletion of data", api.RunTrial: "Trial restore",
}

func backupRunPage(r *request) (page, error) {
	run, err := call(r, api.BackupRunShow, api.BackupRunRef{Module: r.module(), ID: r.http.PathValue("backupRun")})
	if err != nil {
		return page{}, err
	}
	kind := runTitles[run.DescribeKind()]
	title, back := kind+" of "+run.Module, link{Label: run.Module, URL: moduleURL(run.Module) + "/data"}
	if run.Module == api.MeshBackups {
		title, back = kind+" of the mesh", backToBackups
	}
	if run.Kind == api.RunTarget {
		title = "Setting the backup target"
	}
	return page{template: "backup_run", Title: title, Data: struct {
		api.BackupRun
		Back link
	}{run, back}}, nil
}
