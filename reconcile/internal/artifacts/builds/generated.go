package builds

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// The limits of a repository's generated files, which every build job carries.
const (
	maxGeneratedFiles = 8
	maxGeneratedBytes = 256 << 10
)

var generatedName = regexp.MustCompile(`^(\w[\w.-]{0,99}|\.dockerignore)$`)

func generatedFileMethods() []extension.Method {
	return []extension.Method{
		extension.Handle(api.RepositoryGenerate, extension.Options{Validate: extension.Valid(validateGeneratedFiles)}, storeGeneratedFiles),
		extension.Handle(api.RepositoryGenerated, repositoryOrSnapshot, showGeneratedFiles),
	}
}

func validateGeneratedFiles(in api.GeneratedFiles) error {
	size := 0
	for name, content := range in.Files {
		if !generatedName.MatchString(name) || name == "mesh.json" || strings.ContainsRune(content, 0) {
			return fmt.Errorf("cannot generate %.100q: only text files in the repository's root, other than mesh.json", name)
		}
		size += len(content)
	}
	if len(in.Files) > maxGeneratedFiles || size > maxGeneratedBytes {
		return fmt.Errorf("a repository can have %d generated files, of %d KiB together", maxGeneratedFiles, maxGeneratedBytes>>10)
	}
	_, err := schema.ParseModule("module.json", []byte(in.Files["module.json"]))
	return err
}

func checkNotOwnModule(ctx context.Context, q inventory.Queryer, module string) error {
	own, err := inventory.IsOwnModule(ctx, q, module)
	if err != nil {
		return err
	}
	if own {
		return &api.Error{Code: api.CodeInvalidInput, Message: module + " is one of Mesh's own modules; choose another name"}
	}
	return nil
}

func storeGeneratedFiles(ctx context.Context, c *extension.MethodContext, in api.GeneratedFiles) (none api.None, _ error) {
	module, _ := schema.ParseModule("module.json", []byte(in.Files["module.json"])) // it has been validated
	if err := checkNotOwnModule(ctx, c.Tx, module.Name); err != nil {
		return none, err
	}
	return none, RequestRepository(ctx, c.Tx, "request_generate_files", in.URL, in.Files)
}

func showGeneratedFiles(ctx context.Context, c *extension.MethodContext, in api.RepositoryRef) (out api.GeneratedFiles, err error) {
	if out.URL = in.URL; in.URL == "" {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: "the repository's URL is missing", Remedy: "mesh repo ls"}
	}
	module := upload.ModuleOf(in.URL)
	if out.Files, err = generatedFiles(ctx, c.Tx, in.URL); err != nil || module == "" {
		return out, err
	}
	stored, err := listSnapshots(ctx, c.Tx, module)
	if err != nil || len(stored) == 0 || stored[0].Repository != in.URL {
		return out, err
	}
	err = upload.Walk(catalogue.ReadSnapshot(ctx, c.Tx, module, stored[0].Digest), func(header *tar.Header, content io.Reader) error {
		if header.Name != "module.json" {
			return nil
		}
		text, err := io.ReadAll(content) // the upload has checked its size
		if err != nil {
			return err
		}
		out.Files[header.Name] = string(text)
		return nil
	})
	return out, err
}

// generatedFiles returns a repository's generated files by name. The map is not nil.
func generatedFiles(ctx context.Context, q inventory.Queryer, url string) (map[string]string, error) {
	files := map[string]string{}
	err := q.QueryRow(ctx, `SELECT files FROM catalogue.generated_files JOIN catalogue.repositories ON id = repository_id WHERE url = $1`, url).Scan(&files)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return nil, fmt.Errorf("read the generated files of %s: %w", url, err)
	}
	return files, nil
}

func deleteGeneratedFiles(ctx context.Context, tx pgx.Tx, url string) error {
	return store.Exec(ctx, tx, "delete the generated files of "+url, `SELECT catalogue.request_generate_files($1, NULL)`, url)
}
