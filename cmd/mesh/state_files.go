package main

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/sopsfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// readMeshJSON adds in.File and its encrypted files to the request, and validates them before the controller is contacted.
func (a *app) readMeshJSON(ctx context.Context, in *api.StateIn) (err error) {
	file := in.File
	in.Document, err = readWithTimeout(ctx, a, file, func() ([]byte, error) {
		if file == "-" {
			return input.Read(a.stdin, "standard input", schema.MaxDocumentBytes)
		}
		return input.ReadFile(file, schema.MaxDocumentBytes)
	})
	if err != nil {
		return err
	}
	_, in.Encrypted, err = parseMeshJSON(file, in.Document)
	return err
}

// parseMeshJSON also reads the encrypted files that the document names.
func parseMeshJSON(file string, text []byte) (*schema.Mesh, map[string][]byte, error) {
	document, err := schema.ParseMesh(file, text)
	if err != nil {
		return nil, nil, err
	}
	encrypted, err := sopsfile.Load(document, func(name string) ([]byte, error) {
		return input.ReadFile(filepath.Join(filepath.Dir(file), filepath.FromSlash(name)), sopsfile.MaxBytes)
	})
	return document, encrypted.Contents, err
}

// decryptNeededValues returns the values that a plan needs, and none of the others in their files.
func decryptNeededValues(ctx context.Context, plan api.StateOut) (map[string]string, error) {
	needed := map[string]string{}
	for _, file := range slices.Sorted(maps.Keys(plan.Encrypted)) {
		values, err := sopsfile.Decrypt(ctx, file, plan.Encrypted[file])
		if err != nil {
			return nil, &exitError{code: exitFailed, message: fmt.Sprintf("nothing was changed: decrypt %s: %v", file, err)}
		}
		for key, value := range values {
			if reference := sopsfile.Reference(file, key); slices.Contains(plan.Needed, reference) {
				needed[reference] = value
			}
		}
	}
	return needed, nil
}
