package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/url"
	"strings"

	"github.com/mesh-control/mesh/internal/data/dbdump"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func (r *request) database() api.DatabaseRef {
	return api.DatabaseRef{Module: r.module(), Provision: r.Query("provision"), Extra: r.Query("extra")}
}

// runStream opens a stream, and runs its program until it ends or the browser leaves.
func (r *request) runStream(path string, in any, stdin io.Reader, stdout io.Writer) error {
	opening, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), callTimeout)
	defer cancel()
	conn, err := r.Streams.Dial(opening, r.Host, path, in, func(ctx context.Context) (extension.Caller, error) {
		return r.SignIn.Authenticate(r.http.WithContext(ctx))
	})
	if err != nil {
		return err
	}
	session, err := stream.Open(opening, conn, func(string) {})
	if err == nil {
		defer session.Close()
		_, err = session.Exec(r.ctx, stream.Size{}, stdin, stdout, io.Discard)
	}
	if failure, ok := errors.AsType[*stream.Error](err); ok {
		return &api.Error{Code: api.CodeConflict, Message: failure.Message, Remedy: "nothing was changed"}
	}
	return err
}

func showExport(r *request, w http.ResponseWriter) error {
	if !r.Can(api.TunnelExport.Action) {
		return r.forbidden(api.TunnelExport.Action)
	}
	r.writePage(w, page{template: "database_export", Title: "Export a database of " + r.module(), Stream: sessionURL(api.TunnelExport.Action, r.module()), Data: struct {
		Back link
		URL  string
	}{r.backToTab("Data"), r.http.URL.RequestURI()}})
	return nil
}

// serveExport sends its headers with the first bytes of the dump, so that an earlier failure gets a page.
func serveExport(r *request, w http.ResponseWriter) error {
	dump, writer := io.Pipe()
	defer dump.Close()
	go func() { writer.CloseWithError(r.runStream(api.TunnelExport.Path(), r.database(), nil, writer)) }()
	first := make([]byte, 1)
	if _, err := io.ReadFull(dump, first); err != nil {
		return err
	}
	suffix := cmp.Or(map[string]string{dbdump.MySQL: ".sql", dbdump.Redis: ".rdb"}[r.database().Provision], ".dump")
	if extra := r.database().Extra; extra != "" {
		suffix = "-" + extra + suffix
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": r.module() + suffix}))
	if _, err := io.Copy(w, io.MultiReader(bytes.NewReader(first), dump)); err != nil {
		panic(http.ErrAbortHandler) // the browser must not take a part of the dump for the whole
	}
	return nil
}

func showImport(r *request, w http.ResponseWriter) error {
	if !r.Can(api.BackupImport.Action) {
		return r.forbidden(api.BackupImport.Action)
	}
	return r.writeImportForm(w, nil)
}

// writeImportForm shows the plan with the form, because a dump is too large to be posted twice. refusal may be nil.
func (r *request) writeImportForm(w http.ResponseWriter, refusal error) error {
	preview, err := call(r, api.BackupImport, api.DatabaseImportIn{DatabaseRef: r.database(), DryRun: true})
	if err != nil && !isRefusedInput(err) {
		return err
	}
	shown := page{template: "database_import", Title: "Import a dump into " + r.module(), Stream: sessionURL(api.BackupImport.Action, r.module())}
	if refusal != nil {
		shown.status, err = r.errorPage(refusal).status, refusal
	}
	var explanation *api.Error
	if err != nil {
		explanation = r.explain(err)
	}
	shown.Data = struct {
		api.BackupRun
		Back  link
		URL   string
		Error *api.Error
	}{preview, r.backToTab("Data"), r.http.URL.RequestURI(), explanation}
	r.writePage(w, shown)
	return nil
}

func serveImport(r *request, w http.ResponseWriter) error {
	if method := calls(api.BackupImport); !method.allows(r) {
		return r.Host.Refuse(r.ctx, r.caller, method.path, r.resources()...)
	}
	run, err := r.importDump()
	if isRefusedInput(err) {
		return r.writeImportForm(w, err)
	}
	if err == nil {
		r.redirect(w, backupRunURL(run))
	}
	return err
}

func (r *request) importDump() (api.BackupRun, error) {
	fields, dump, err := r.readUpload("dump")
	if err != nil {
		return api.BackupRun{}, invalidInput("read the dump from the form: %v; choose the file again", err)
	}
	if strings.TrimSpace(fields.Get("typed")) != r.module() {
		return api.BackupRun{}, errWrongName
	}
	in := api.DatabaseImportIn{DatabaseRef: r.database(), NoBackup: fields.Get("no-backup") == checked}
	var result bytes.Buffer
	if err := r.runStream(api.TunnelImport.Path(), api.TunnelImportIn{DatabaseRef: in.DatabaseRef}, dump, &result); err != nil {
		return api.BackupRun{}, err
	}
	if err := json.Unmarshal(result.Bytes(), &in.Upload); err != nil {
		return api.BackupRun{}, err
	}
	return call(r, api.BackupImport, in)
}

// readUpload returns a file of a multipart form without reading it, and the fields that precede it.
func (r *request) readUpload(name string) (url.Values, io.Reader, error) {
	const maxFields = 8
	form, err := r.http.MultipartReader()
	if err != nil {
		return nil, nil, err
	}
	fields := url.Values{}
	for range maxFields {
		part, err := form.NextPart()
		if err != nil {
			return nil, nil, err
		}
		if part.FormName() == name {
			return fields, part, nil
		}
		value, _ := io.ReadAll(io.LimitReader(part, maxParameterBytes)) // NextPart repeats an error
		fields.Set(part.FormName(), string(value))
	}
	return nil, nil, http.ErrMissingFile
}

func copyDataForm(r *request) (*form, error) {
	return &form{Title: "Copy data into " + r.module(), Back: r.backToTab("Data"), Fields: []field{
		{Name: "source", Label: "From module", Required: true, Help: "Its newest backup is copied, without its config or secrets."},
		{Name: "only", Label: "Data", Kind: fieldChoice, Choices: []choice{{"", "Databases and files"}, {api.OnlyDatabase, "Databases"}, {api.OnlyFiles, "Files"}}},
	}}, nil
}

func planCopyData(r *request) (*plan, error) {
	in := api.RestoreIn{Module: r.module(), DryRun: true, FromModule: r.value("source"), Only: r.value("only")}
	preview, err := call(r, api.BackupRestore, in)
	if err != nil {
		return nil, inField("source", err)
	}
	in.Backup, in.DryRun = preview.Backup, false
	p := &plan{Title: "Copy data into " + r.module(), Verb: "Copy", Back: r.backToTab("Data"), TypedName: r.module()}
	p.warn("this replaces the data of "+r.module()+" with backup "+in.Backup+" of "+in.FromModule, preview.Message)
	for _, step := range preview.Steps {
		p.Steps = append(p.Steps, planStep{Title: step.Description})
	}
	p.basis, p.apply = in.Backup, startsRun(api.BackupRestore, in)
	return p, nil
}
