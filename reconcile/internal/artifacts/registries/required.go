package registries

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// readRequiredContent maps each "repository@digest" that the mesh must be able to pull to the reason it is
// required.
func readRequiredContent(ctx context.Context, c *extension.Context, q extension.Queryer) (map[string]string, error) {
	references, err := c.References(ctx, q)
	if err != nil {
		return nil, err
	}
	needed := map[string]string{}
	for _, r := range references {
		if key := r.Repository + "@" + r.Digest; r.Repository != "" && needed[key] == "" {
			needed[key] = r.Detail
		}
	}
	return needed, nil
}

// findMissingContent returns a description of each entry of requiredContent that is missing or incomplete in
// the target registry.
func (r *Registries) findMissingContent(ctx context.Context, target inventory.Registry, requiredContent map[string]string) ([]string, error) {
	client, err := r.newClient(target, pullPermissions())
	if err != nil {
		return nil, err
	}
	defer client.Close()
	var lines []string
	for _, reference := range slices.Sorted(maps.Keys(requiredContent)) {
		repository, digest, _ := strings.Cut(reference, "@")
		missing, err := client.MissingContent(ctx, repository, digest)
		if err != nil {
			return nil, fmt.Errorf("check registry %q for missing content: %w", target.Name(), err)
		}
		if len(missing) > 0 {
			lines = append(lines, fmt.Sprintf("%s (%s), missing %s", repository, requiredContent[reference], strings.Join(missing, ", ")))
		}
	}
	return lines, nil
}
