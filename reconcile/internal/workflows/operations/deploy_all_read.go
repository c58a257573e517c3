package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/protocol/refread"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/refplan"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/state"
	"github.com/mesh-control/mesh/schema"
)

// commitReader copies a commit's modules and mesh.json from the catalogue, so that a later commit cannot take its place.
type commitReader struct {
	Poll      poll      `json:"poll,omitzero"`
	ReadID    string    `json:"readId,omitempty"` // of the request to read a commit that is not the head
	Requested time.Time `json:"requested,omitzero"`

	// Position is the ID of the catalogue's change that recorded the head when the commit was read.
	Position int64 `json:"position,omitempty"`
	// Sources has a module's name only if the file owns that name.
	Sources      []refread.Source       `json:"sources,omitempty"`
	MeshFile     *builds.MeshFile       `json:"meshFile,omitempty"`     // nil unless the repository has the watched one
	Newer        []string               `json:"newer,omitempty"`        // the commits that followed it when it was read
	Fingerprints map[string]fingerprint `json:"fingerprints,omitempty"` // by [sourceName]
	FileDigest   string                 `json:"fileDigest,omitempty"`   // of MeshFile with its encrypted files
}

// fingerprint has digests of a module's source, and of its entries in mesh.json.
type fingerprint struct {
	Source  string `json:"source,omitempty"`
	Entries string `json:"entries,omitempty"`
}

// positionSQL selects [commitReader.Position] for the repository $1.
const positionSQL = `(SELECT coalesce(max(id), 0) FROM catalogue.changes WHERE kind = 'sources' AND subject = $1)`

func sourceName(s refread.Source) string { return cmp.Or(s.Module, path.Join(s.Path, "module.json")) }

func (c *commitReader) read(ctx context.Context, r commitRun) error {
	if c.ReadID != "" {
		return c.awaitEarlier(ctx, r)
	}
	found, err := c.readHead(ctx, r)
	if err != nil {
		return err
	}
	if found {
		return c.fingerprint()
	}
	if err := c.poll(ctx, r); err != nil {
		return err
	}
	if found, err = c.readHead(ctx, r); err != nil {
		return err
	}
	if found {
		return c.fingerprint()
	}
	return c.requestEarlier(ctx, r)
}

// readHead reports whether the commit is the one that the catalogue has recorded.
func (c *commitReader) readHead(ctx context.Context, r commitRun) (bool, error) {
	in := r.Request
	sources, isHead, err := builds.HeadSources(ctx, r.Store, in.Repository, in.Commit)
	if err != nil {
		return false, err
	}
	if !isHead {
		return false, nil
	}
	file, err := builds.ReadMeshFile(ctx, r.Store)
	if err != nil {
		return false, err
	}
	// The head may have moved between the two reads. A repository whose mesh.json has just been selected is yet to be read again.
	err = r.Store.QueryRow(ctx, `SELECT EXISTS (SELECT FROM catalogue.repositories WHERE url = $1 AND commit = $2 AND reader > 0), `+positionSQL,
		in.Repository, in.Commit).Scan(&isHead, &c.Position)
	if err != nil {
		return false, fmt.Errorf("read the commit of %s: %w", in.Repository, err)
	}
	if !isHead {
		return false, nil
	}
	c.Sources = sources
	if file != nil && file.Repository == in.Repository {
		c.MeshFile = file
	}
	return true, nil
}

// poll fails unless the catalogue has read the repository since the deploy started.
func (c *commitReader) poll(ctx context.Context, r commitRun) error {
	if c.Poll.Requested.IsZero() {
		if err := c.Poll.request(ctx, r.runner, r.API, r.Request.Repository); err != nil {
			return err
		}
	}
	stale, err := c.Poll.await(ctx, r.runner, firstReadTimeout)
	if err != nil {
		return err
	}
	if !stale && len(c.Poll.URLs) > 0 {
		return nil
	}
	repositories, err := builds.Repositories(ctx, r.Store)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(repositories, func(repository api.Repository) bool { return repository.URL == r.Request.Repository })
	switch {
	case i < 0:
		return unreadError(r, "it is no longer watched", "mesh repo ls")
	case repositories[i].Pending:
		return unreadError(r, "the catalogue has not answered", "mesh doctor")
	}
	return unreadError(r, strings.TrimSuffix(repositories[i].State+": "+repositories[i].Message, ": "), repositories[i].Remedy)
}

func unreadError(r commitRun, cause, remedy string) error {
	return &api.Error{
		Code: api.CodeConflict, Reason: api.ReasonUnreadableSource, Subject: r.Request.Repository, Remedy: remedy,
		Message: fmt.Sprintf("cannot read commit %s of %s, so nothing was deployed: %s", api.Short(r.Request.Commit), giturl.Redact(r.Request.Repository), cause),
	}
}

func (c *commitReader) requestEarlier(ctx context.Context, r commitRun) error {
	err := r.commit(ctx, func(tx pgx.Tx) error {
		c.Requested = r.Clock.Now()
		return tx.QueryRow(ctx, `SELECT catalogue.request_read_commit($1, $2), `+positionSQL, r.Request.Repository, r.Request.Commit).
			Scan(&c.ReadID, &c.Position)
	})
	if err != nil {
		return err
	}
	return c.awaitEarlier(ctx, r)
}

func (c *commitReader) awaitEarlier(ctx context.Context, r commitRun) error {
	result, err := refplan.ReadResult(ctx, r.Store, c.ReadID)
	if err != nil {
		return err
	}
	if result == nil && r.Clock.Now().Sub(c.Requested) > firstReadTimeout {
		return unreadError(r, "the catalogue has not answered", "mesh doctor")
	}
	if result == nil {
		wakeWhenRead(ctx, r.runner, c.ReadID)
		return r.wait("waiting for the catalogue to read the commit")
	}
	switch {
	case result.Error != "":
		return unreadError(r, result.Error, "mesh repo show "+r.Request.Repository)
	case result.Earlier == nil || !result.Earlier.Merged:
		return &api.Error{
			Code: api.CodeConflict, Remedy: "merge and push it first; mesh plan --ref shows what that would change",
			Message: "commit " + api.Short(r.Request.Commit) + " is not in the recent history of the watched ref; nothing was deployed",
		}
	}
	if err := c.takeEarlier(ctx, r, *result); err != nil {
		return err
	}
	return c.fingerprint()
}

func (c *commitReader) takeEarlier(ctx context.Context, r commitRun, result refread.Result) error {
	modules, err := listModules(ctx, r.runner)
	if err != nil {
		return err
	}
	c.Newer = result.Earlier.Newer
	c.Sources = result.Earlier.Sources
	for i, s := range c.Sources {
		if m := modules[s.Module]; m.Repository != r.Request.Repository || m.Environment != "" || m.Path != s.Path {
			c.Sources[i].Module = ""
			c.Sources[i].Error = cmp.Or(s.Error, "the name "+s.Module+" does not belong to this directory in the newest commit")
		}
	}
	watched, err := builds.ReadMeshFile(ctx, r.Store)
	if err != nil {
		return err
	}
	if watched == nil || watched.Repository != r.Request.Repository {
		return nil
	}
	c.MeshFile = &builds.MeshFile{Repository: watched.Repository, Commit: r.Request.Commit, Document: result.MeshFile, Encrypted: result.Encrypted}
	if result.MeshFile == nil {
		c.MeshFile.Error = cmp.Or(strings.Join(result.Problems, "; "), "the commit has no mesh.json")
	}
	return nil
}

func (c *commitReader) fingerprint() error {
	texts := map[string]string{}
	if c.MeshFile != nil {
		var err error
		if texts, err = readEntries(c.MeshFile); err != nil {
			return err
		}
		var document any // PostgreSQL has reformatted the head's
		if err := json.Unmarshal(c.MeshFile.Document, &document); err != nil {
			return fmt.Errorf("decode mesh.json: %w", err)
		}
		content, _ := json.Marshal([]any{document, c.MeshFile.Encrypted}) // it was read from JSON
		c.FileDigest = api.Short(schema.Digest(content))
	}
	for name, text := range texts {
		set(&c.Fingerprints, name, fingerprint{Entries: api.Short(schema.Digest([]byte(text)))})
	}
	for _, s := range c.Sources {
		name := sourceName(s)
		set(&c.Fingerprints, name, fingerprint{Source: s.Tree, Entries: c.Fingerprints[name].Entries})
	}
	return nil
}

func readEntries(file *builds.MeshFile) (map[string]string, error) {
	problem := file.Error
	if problem == "" {
		texts, err := state.EntriesByModule(file)
		refusal, refused := errors.AsType[*api.Error](err)
		if !refused {
			return texts, err
		}
		problem = refusal.Message
	}
	return nil, &api.Error{Code: api.CodeConflict, Message: "nothing was deployed: " + problem, Remedy: "correct mesh.json and commit"}
}
