package builds

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

func snapshotMethods() []extension.Method {
	return []extension.Method{
		extension.Handle(api.SnapshotPut, extension.Options{
			Filtered: true, Resources: extension.On("module", func(in api.SnapshotPart) string { return in.Module }),
			Validate: extension.Valid(validateSnapshotPart),
		}, putSnapshotPart),
		extension.Handle(api.SnapshotList, extension.Options{Filtered: true},
			func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.SnapshotListOut, error) {
				all, err := listSnapshots(ctx, c.Tx, "")
				return api.SnapshotListOut{Snapshots: slices.DeleteFunc(all, func(s api.Snapshot) bool { return !c.Scope.Module(s.Module) })}, err
			}),
		extension.Handle(api.SnapshotShow, extension.Options{
			Filtered: true, Resources: extension.On("module", func(in api.ModuleRef) string { return in.Module }),
		}, showSnapshots),
	}
}

func validateSnapshotPart(in api.SnapshotPart) error {
	switch {
	case in.Module == "" || len(in.Module) > 63 || len(in.Digest) != len(schema.Digest(nil)):
		return errors.New("a snapshot needs a module's name and a digest")
	case in.Origin == "" || len(in.Origin) > 1024 || strings.ContainsFunc(in.Origin, unicode.IsControl):
		return errors.New("a snapshot's origin is one line of 1 to 1,024 bytes")
	case in.Position < 0 || in.Position >= upload.MaxBytes/upload.PartBytes || (len(in.Data) == 0 && !in.Last) || len(in.Data) > upload.PartBytes:
		return fmt.Errorf("a snapshot has at most %d MiB, in parts of %d MiB", upload.MaxBytes>>20, upload.PartBytes>>20)
	case in.Checkout != nil:
		return validateCheckout(*in.Checkout)
	}
	return nil
}

var optionalGitHash = regexp.MustCompile(`^([0-9a-f]{40}|[0-9a-f]{64})?$`)

// validateCheckout checks text that other operators' clients print, and pass to git.
func validateCheckout(c api.Checkout) error {
	if text := c.Subject + c.Author; len(text) > 2048 || strings.ContainsFunc(text, unicode.IsControl) {
		return errors.New("a checkout's subject and author are single lines, of at most 2,048 bytes together")
	}
	if len(c.Edits) > upload.MaxEdits {
		return fmt.Errorf("a checkout lists at most %d edits", upload.MaxEdits)
	}
	hashes := []string{c.Head, c.Base, c.Patch}
	for name, hash := range c.Edits {
		if hashes = append(hashes, hash); !fs.ValidPath(name) || len(name) > 4096 || strings.ContainsRune(name, 0) {
			return fmt.Errorf("the checkout's edit %.100q is not a relative path", name)
		}
	}
	for _, hash := range hashes {
		if !optionalGitHash.MatchString(hash) {
			return fmt.Errorf("the checkout's %.100q is not a full git hash", hash)
		}
	}
	return nil
}

func putSnapshotPart(ctx context.Context, c *extension.MethodContext, in api.SnapshotPart) (none api.Snapshot, _ error) {
	if err := checkNotOwnModule(ctx, c.Tx, in.Module); err != nil {
		return none, err
	}
	if _, err := c.Tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('snapshot'), hashtext($1))`, in.Module); err != nil {
		return none, fmt.Errorf("lock the snapshot of %s: %w", in.Module, err)
	}
	url, err := snapshotURL(ctx, c.Tx, in.Module)
	if err != nil {
		return none, err
	}
	newest, err := newestSnapshot(ctx, c.Tx, in.Module)
	if err != nil {
		return none, err
	}
	if err := checkSnapshotReplaceable(newest, in, c.Caller.Name); err != nil {
		return none, err
	}
	if in.Data == nil {
		in.Data = []byte{} // not NULL
	}
	if _, err := c.Tx.Exec(ctx, `SELECT catalogue.request_put_snapshot_part($1, $2, $3, $4)`, in.Module, in.Digest, in.Position, in.Data); err != nil {
		return none, fmt.Errorf("store a part of the snapshot of %s: %w", in.Module, err)
	}
	if !in.Last {
		return none, nil
	}
	module, err := checkSnapshot(catalogue.ReadSnapshot(ctx, c.Tx, in.Module, in.Digest), in)
	if err != nil {
		return none, &api.Error{Code: api.CodeInvalidInput, Message: err.Error(), Remedy: "correct it, and run the command again"}
	}
	if err := authorizeUpload(ctx, c, module); err != nil {
		return none, err
	}
	if err := useSnapshot(ctx, c, newest, in); err != nil {
		return none, fmt.Errorf("replace the snapshot of %s: %w", in.Module, err)
	}
	if _, err := AddRepository(ctx, c.Tx, api.RepositoryAddIn{URL: url}); err != nil {
		return none, err
	}
	if err := RequestRepository(ctx, c.Tx, "request_refresh_repository", url); err != nil {
		return none, err
	}
	return newestSnapshot(ctx, c.Tx, in.Module)
}

// snapshotURL returns the URL under which a module's snapshot is watched, or else one on a git server that builders reach.
func snapshotURL(ctx context.Context, q inventory.Queryer, module string) (string, error) {
	servers, err := catalogue.GitServerAddresses(ctx, q)
	if err != nil {
		return "", err
	}
	if len(servers) == 0 {
		return "", &api.Error{
			Code: api.CodeUnsupported, Message: "the mesh has no built-in git server that stores snapshots",
			Remedy: "check the catalogue with mesh doctor, or push the project to a git server and run mesh launch URL",
		}
	}
	if stored, err := listSnapshots(ctx, q, module); err != nil || len(stored) > 0 {
		return append(stored, api.Snapshot{})[0].Repository, err
	}
	reachable := slices.IndexFunc(servers, func(server string) bool {
		address, err := netip.ParseAddrPort(server)
		return err == nil && !address.Addr().IsLoopback()
	})
	return upload.URL(servers[max(0, reachable)], module), nil
}

// checkSnapshot verifies that an archive is whole, and that it defines the module at its root and no other. It returns that module.
func checkSnapshot(archive io.Reader, in api.SnapshotPart) (*schema.Module, error) {
	hash := sha256.New()
	var module *schema.Module
	err := upload.Walk(io.TeeReader(archive, hash), func(header *tar.Header, content io.Reader) error {
		if strings.HasSuffix(header.Name, "/module.json") && upload.DefinesModule(content) {
			return fmt.Errorf("a snapshot holds one module, but %.200s defines another", header.Name)
		}
		if header.Name != "module.json" {
			return nil
		}
		text, err := io.ReadAll(io.LimitReader(content, upload.PartBytes))
		if err == nil {
			module, err = schema.ParseModule(header.Name, text)
		}
		return err
	})
	if _, readErr := io.Copy(hash, archive); readErr != nil || "sha256:"+hex.EncodeToString(hash.Sum(nil)) != in.Digest {
		return nil, errors.Join(readErr, errors.New("the snapshot is incomplete or damaged, perhaps by another upload at the same time"))
	}
	if err == nil && (module == nil || module.Name != in.Module) {
		return nil, fmt.Errorf("the snapshot has no module.json with the name %q at its root", in.Module)
	}
	if err == nil && len(module.Inputs) > 0 {
		return nil, errors.New(`a snapshot has only the module's directory, so it cannot have "inputs"; commit and push the module, so that the mesh reads its repository`)
	}
	return module, err
}

// listSnapshots returns the watched snapshot of one module, or of all if module is empty.
func listSnapshots(ctx context.Context, q inventory.Queryer, module string) ([]api.Snapshot, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[api.Snapshot], "list the snapshots", `
SELECT module, url, origin, digest, stored_by, stored_at, '', NULL::jsonb FROM catalogue.snapshots s
JOIN catalogue.repositories r ON NOT r.removed AND r.parent_id IS NULL AND r.url LIKE '%' || $2 || s.module || '.git'
WHERE $1 IN ('', module) ORDER BY module`, module, strings.ReplaceAll(upload.PathPrefix, "_", `\_`))
}

// deleteSnapshot deletes the files of a repository that is no longer watched, if it is a snapshot.
func deleteSnapshot(ctx context.Context, tx pgx.Tx, url string) error {
	module := upload.ModuleOf(url)
	if module == "" {
		return nil
	}
	if watched, err := listSnapshots(ctx, tx, module); err != nil || len(watched) > 0 { // under another URL
		return err
	}
	return store.Exec(ctx, tx, "delete the snapshot of "+module, `SELECT catalogue.request_remove_snapshot($1)`, module)
}
