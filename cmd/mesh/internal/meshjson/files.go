package meshjson

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// ParseMeshJSON also reads the encrypted files that the document names.
func ParseMeshJSON(file string, text []byte) (*schema.Mesh, sopsfile.Set, error) {
	document, err := schema.ParseMesh(file, text)
	if err != nil {
		return nil, sopsfile.Set{}, err
	}
	encrypted, err := sopsfile.Load(document, func(name string) ([]byte, error) {
		return input.ReadFile(filepath.Join(filepath.Dir(file), filepath.FromSlash(name)), sopsfile.MaxBytes)
	})
	return document, encrypted, err
}

// DecryptNeededValues returns the values that a plan needs, and none of the others in their files.
func DecryptNeededValues(ctx context.Context, a *cli.App, plan api.StateOut) (map[string]string, error) {
	requested := map[string]bool{}
	for _, request := range plan.Needed {
		requested[request] = true
	}
	needed := map[string]string{}
	for _, file := range slices.Sorted(maps.Keys(plan.Encrypted)) {
		values, warnings, err := DecryptRequested(ctx, file, plan.Encrypted[file], func(request string) bool { return requested[request] })
		if err != nil {
			return nil, &cli.ExitError{Code: cli.ExitFailed, Message: fmt.Sprintf("nothing was changed: decrypt %s: %v", file, err)}
		}
		for _, warning := range warnings {
			fmt.Fprintln(a.Stderr, "warning: "+warning)
		}
		maps.Copy(needed, values)
	}
	return needed, nil
}

// DecryptRequested returns the values of a file by [sopsfile.Request], in the format that each request names.
func DecryptRequested(ctx context.Context, file string, content []byte, isRequested func(string) bool) (map[string]string, []string, error) {
	plaintext, err := sopsfile.Decrypt(ctx, file, content)
	if err != nil {
		return nil, nil, err
	}
	parsed, losses, parseErr := composefile.ParsePlaintext(file, plaintext)
	values := map[string]string{}
	var warnings, differing []string
	for _, key := range slices.Sorted(maps.Keys(plaintext.Values)) {
		literal := plaintext.Values[key]
		asCompose := parsed[sopsfile.VariableOf(key)]
		if request := sopsfile.Request(file, key, schema.EnvFileCompose); isRequested(request) {
			if parseErr != nil {
				return nil, nil, parseErr
			}
			values[request] = asCompose
			warnings = losses
		}
		if request := sopsfile.Request(file, key, schema.EnvFileRaw); isRequested(request) {
			values[request] = literal
		}
		if request := sopsfile.Request(file, key, ""); isRequested(request) {
			values[request] = literal
			if plaintext.Text != nil && literal != asCompose {
				differing = append(differing, key)
			}
		}
	}
	if len(differing) > 0 {
		warnings = append(warnings, describeLiteralValues(file, differing))
	}
	return values, warnings, nil
}

func describeLiteralValues(file string, keys []string) string {
	const shown = 20
	return fmt.Sprintf(`%s is read literally, with any quotes, comments and $, so mesh config import would not store the same for %s; `+
		`to read it that way, add {"file": %[1]q, "format": "compose"} to "env-files" in mesh.json, or "raw" to keep these values`,
		file, shortlist.Join(keys, ", ", shown))
}
