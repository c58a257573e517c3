package appbackup

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

const maxRecordBytes = 32 << 20

// Handler lets hosts copy versions between the controller and the target, and passes other requests to next. It is no API
// method, because the bodies are streams. A ticket is valid during one step, and only for that step's objects.
func Handler(config Config, host *extension.Host, next http.Handler) http.Handler {
	s := &service{Config: config}
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		path, found := strings.CutPrefix(request.URL.Path, backupstore.ObjectsPath)
		if !found || !host.Ready() {
			next.ServeHTTP(w, request)
			return
		}
		o := object{service: s, c: host.Context()}
		o.module, o.name, _ = strings.Cut(path, "/")
		if err := o.authorize(request); err != nil {
			host.WriteProblem(w, request, err)
			return
		}
		var err error
		response := &startedWriter{Writer: w}
		if request.Method == http.MethodGet {
			err = o.write(request.Context(), response)
		} else {
			err = o.read(request.Context(), request.Body)
		}
		if err == nil {
			return
		}
		o.c.Log.Warn("failed to copy a part of a backup", "module", o.module, "object", o.name, "error", err)
		if response.started {
			panic(http.ErrAbortHandler) // the host must not store a truncated object
		}
		host.WriteProblem(w, request, failure(err.Error()))
	})
}

type startedWriter struct {
	io.Writer
	started bool
}

func (w *startedWriter) Write(p []byte) (int, error) {
	w.started = true
	return w.Writer.Write(p)
}

// object is a version's record, images or source.
type object struct {
	*service
	c            *extension.Context
	module, name string
}

func (o object) authorize(request *http.Request) error {
	refusal := &api.Error{Code: api.CodeUnauthenticated, Message: "the ticket is unknown, or its step has ended"}
	if !moduleName.MatchString(o.module) {
		return refusal
	}
	r, err := activeRun(request.Context(), o.c.Store, o.module, "")
	if err != nil {
		return err
	}
	if r == nil || r.currentStep() < 0 {
		return refusal
	}
	s := r.Plan[r.currentStep()]
	var allowed bool
	switch s.Action {
	case command.BackupSave.Name, command.BackupRecord.Name:
		allowed = request.Method == http.MethodGet && (o.name == backupstore.RecordPrefix+r.ID || slices.Contains(s.Objects, o.name))
	case command.BackupScan.Name:
		allowed = request.Method == http.MethodPut && strings.HasPrefix(o.name, backupstore.RecordPrefix)
	case command.RestoreVersion.Name:
		allowed = request.Method == http.MethodPut && slices.Contains(s.Objects, o.name)
	}
	if !allowed || s.TicketDigest != schema.Digest([]byte(request.Header.Get(backupstore.TicketHeader))) {
		return refusal
	}
	return nil
}

func (o object) write(ctx context.Context, w io.Writer) error {
	if id, found := strings.CutPrefix(o.name, backupstore.RecordPrefix); found {
		return o.writeRecord(ctx, id, w)
	}
	if digest, found := strings.CutPrefix(o.name, backupstore.SourcePrefix); found {
		return upload.Split(readSource(ctx, o.c.Store, o.module, digest), digest, func(_ int, part []byte) error {
			_, err := w.Write(part)
			return err
		})
	}
	client, err := o.Registry(ctx, o.c.Store)
	if err != nil {
		return err
	}
	defer client.Close()
	return client.WriteArchive(w, func(p *registry.Packer) error {
		return p.Module(ctx, o.module, strings.TrimPrefix(o.name, backupstore.ImagesPrefix))
	})
}

func (o object) read(ctx context.Context, r io.Reader) error {
	if id, found := strings.CutPrefix(o.name, backupstore.RecordPrefix); found {
		return o.readRecord(ctx, id, r)
	}
	if digest, found := strings.CutPrefix(o.name, backupstore.SourcePrefix); found {
		return o.c.Transact(ctx, func(tx pgx.Tx) error { return storeSource(ctx, tx, o.module, digest, r) })
	}
	client, err := o.Registry(ctx, o.c.Store)
	if err != nil {
		return err
	}
	defer client.Close()
	repository := registry.ManifestRepository(o.module)
	isOwn := func(other string) bool {
		return strings.HasPrefix(other+"/", repository+"/") && !strings.Contains(other, "..")
	}
	err = client.LoadArchive(ctx, r, func(p registry.Piece) bool {
		isPath := func(tag string) bool { return strings.ContainsAny(tag, "/%?") }
		return isOwn(p.Repository) && (p.From == "" || isOwn(p.From)) && !slices.ContainsFunc(p.Tags, isPath)
	})
	if err != nil {
		return err
	}
	missing, err := client.MissingContent(ctx, repository, strings.TrimPrefix(o.name, backupstore.ImagesPrefix))
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return fmt.Errorf("the backup lacks %s", strings.Join(missing, ", "))
	}
	return nil
}

// recordCipher has a key that no node can derive, so a node can neither read a record at the target nor forge one.
func (o object) recordCipher(ctx context.Context) (cipher.AEAD, error) {
	value, err := o.Secrets.Resolve(ctx, unscoped(currentTarget))
	if err != nil {
		return nil, err
	}
	var target api.BackupTargetIn
	if err := json.Unmarshal(value, &target); err != nil {
		return nil, err
	}
	key, err := hkdf.Key(sha256.New, []byte(target.Secret), nil, "mesh-backup-version/1 "+o.module+" "+o.name, 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func (o object) writeRecord(ctx context.Context, id string, w io.Writer) error {
	aead, err := o.recordCipher(ctx)
	if err != nil {
		return err
	}
	encoded, err := o.Secrets.ResolveIn(ctx, o.c.Store, versionSecret(o.module, id))
	if err != nil {
		return err
	}
	_, err = w.Write(aead.Seal(nil, nil, encoded, nil)) //nolint:gosec // this cipher makes its own nonce
	return err
}

func (o object) readRecord(ctx context.Context, id string, r io.Reader) error {
	aead, err := o.recordCipher(ctx)
	if err != nil {
		return err
	}
	encrypted, err := io.ReadAll(io.LimitReader(r, maxRecordBytes))
	if err != nil {
		return err
	}
	encoded, err := aead.Open(nil, nil, encrypted, nil)
	if err != nil {
		return fmt.Errorf("the record is damaged, or no controller wrote it: %w", err)
	}
	var record moduleversion.Record
	if err := json.Unmarshal(encoded, &record); err != nil {
		return err
	}
	return o.c.Transact(ctx, func(tx pgx.Tx) error { return o.storeVersion(ctx, tx, id, &record) })
}
