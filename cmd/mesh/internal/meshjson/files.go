package meshjson

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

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
func DecryptNeededValues(ctx context.Context, plan api.StateOut) (map[string]string, error) {
	requested := map[string]bool{}
	for _, request := range plan.Needed {
		requested[request] = true
	}
	needed := map[string]string{}
	for _, file := range slices.Sorted(maps.Keys(plan.Encrypted)) {
		plaintext, err := sopsfile.Decrypt(ctx, file, plan.Encrypted[file])
		if err != nil {
			return nil, &cli.ExitError{Code: cli.ExitFailed, Message: fmt.Sprintf("nothing was changed: decrypt %s: %v", file, err)}
		}
		values, err := SelectValues(file, plaintext, requested)
		if err != nil {
			return nil, &cli.ExitError{Code: cli.ExitFailed, Message: "nothing was changed: " + err.Error()}
		}
		maps.Copy(needed, values)
	}
	return needed, nil
}

// SelectValues returns the requested values of a file by [sopsfile.Request], in the format that each request names. A request
// without a format fails unless both formats give the same value.
func SelectValues(file string, plaintext sopsfile.Plaintext, requested map[string]bool) (map[string]string, error) {
	parsed, parseErr := composefile.ParsePlaintext(file, plaintext)
	values := map[string]string{}
	var ambiguous []string
	for _, key := range slices.Sorted(maps.Keys(plaintext.Values)) {
		literal := plaintext.Values[key]
		asCompose := parsed[sopsfile.VariableOf(key)]
		if request := sopsfile.Request(file, key, schema.EnvFileCompose); requested[request] {
			if parseErr != nil {
				return nil, parseErr
			}
			values[request] = asCompose
		}
		if request := sopsfile.Request(file, key, schema.EnvFileRaw); requested[request] {
			values[request] = literal
		}
		switch request := sopsfile.Request(file, key, ""); {
		case !requested[request]:
		case plaintext.Text == nil: // YAML or JSON
			values[request] = literal
		case parseErr != nil:
			return nil, fmt.Errorf(`%w; to take its values literally, add {"file": %q, "format": "raw"} to "env-files" in mesh.json`, parseErr, file)
		case asCompose == strings.TrimSuffix(literal, "\r"):
			values[request] = asCompose
		default:
			ambiguous = append(ambiguous, key)
		}
	}
	if len(ambiguous) > 0 {
		const shown = 20
		return nil, fmt.Errorf(`%s has quotes, comments or references in %s; to read them as mesh config import does, `+
			`add {"file": %[1]q, "format": "compose"} to "env-files" in mesh.json, or "raw" to make them part of the values`,
			file, shortlist.Join(ambiguous, ", ", shown))
	}
	return values, nil
}
