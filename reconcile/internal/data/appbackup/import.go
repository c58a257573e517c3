package appbackup

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

const maxNoteBytes = 64 << 10

var uploadID = regexp.MustCompile(`^[a-z0-9]{1,63}$`)

func (s *service) importMethod() extension.Method {
	return extension.Handle(api.BackupImport, extension.Options{
		Filtered: true, Resources: extension.On("module", func(in api.DatabaseImportIn) string { return in.Module }), Validate: extension.Valid(validateImport),
	}, s.startImport)
}

func validateImport(in api.DatabaseImportIn) error {
	if !in.DryRun && (!uploadID.MatchString(in.Upload.ID) || in.Upload.Node == "") {
		return errors.New("upload must be the output of tunnels/import; mesh database import calls both methods")
	}
	if notes := strings.Join(in.Upload.Notes, " "); len(notes) > maxNoteBytes || strings.ContainsRune(notes, 0) {
		return fmt.Errorf("the notes of the upload must be text of at most %d bytes", maxNoteBytes)
	}
	return validateSubject(in.Module)
}

// startImport starts the restore of a backup whose only part is the uploaded dump.
func (s *service) startImport(ctx context.Context, c *extension.MethodContext, in api.DatabaseImportIn) (api.BackupRun, error) {
	grant, _, err := FindDatabase(ctx, c.Tx, in.DatabaseRef, command.DatabaseUpload)
	if err != nil {
		return api.BackupRun{}, err
	}
	r := newRun(c.Context, in.Module, api.RunRestore, c.Caller.Name)
	r.Upload, r.Extra = &in.Upload, in.Extra
	r.Request = &request{
		RestoreIn: api.RestoreIn{MoveIn: api.MoveIn{Module: in.Module, DryRun: in.DryRun}, Only: api.OnlyDatabase, NoBackup: in.NoBackup},
		Source:    &api.DataBackup{Parts: []api.BackupPart{grant.Part.BackupPart}},
	}
	return s.startChange(ctx, c, r)
}

// stageUpload makes a restore read its upload, which works only on the node that has received it.
func (p *planner) stageUpload(r *run) error {
	r.Notes = append(r.Notes, r.Upload.Notes...)
	if r.Extra != "" {
		r.Plan = redirectToExtra(r.Plan, r.Extra)
	}
	for i := range r.Plan {
		s := &r.Plan[i]
		s.Imports = s.Action == command.RestoreStage.Name
		switch node := r.Upload.Node; {
		case !s.Imports, node == "", node == s.Node:
		case s.Node == dbcluster.AllMembers && slices.Contains(p.Assigned[dbcluster.Module], node):
			s.Member = node
		default:
			return invalid("the dump is on %.70s, which no longer has the database; repeat the import", node)
		}
	}
	return nil
}

// uploadFor returns the ID of the upload that a step reads, or deletes afterwards.
func (r *run) uploadFor(s step) string {
	if r.Upload == nil || s.Action == command.BackupSave.Name {
		return ""
	}
	return r.Upload.ID
}

// restoreReason describes the point that a restore writes.
func (r *run) restoreReason() string {
	if r.Upload != nil {
		return "before an import"
	}
	return "before the restore of " + r.Backup
}
