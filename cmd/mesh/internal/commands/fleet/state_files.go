package fleet

import (
	"context"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/meshjson"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// readMeshJSON adds in.File and its encrypted files to the request, and validates them before the controller is contacted.
func readMeshJSON(ctx context.Context, a *cli.App, in *api.StateIn) (err error) {
	file := in.File
	in.Document, err = cli.ReadWithTimeout(ctx, a, file, func() ([]byte, error) {
		if file == "-" {
			return input.Read(a.Stdin, "standard input", schema.MaxDocumentBytes)
		}
		return input.ReadFile(file, schema.MaxDocumentBytes)
	})
	if err != nil {
		return err
	}
	_, encrypted, err := meshjson.ParseMeshJSON(file, in.Document)
	if err != nil {
		return err
	}
	in.Encrypted = encrypted.Contents
	if file != "-" {
		in.Origin = worktree.OriginOf(file)
	}
	return nil
}
