package project

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/schema"
)

const pastedFile = "compose.yaml"

// ProposePasted proposes a snapshot that has only a Compose file and a module.json. o.Dir is an empty directory.
//
// A pasted file was never in git, so it may well have passwords. Its environment values move to the config before anything else
// reads it, so that they are in no message, snapshot or manifest.
func ProposePasted(ctx context.Context, o Options, in inspection.Request) (*schema.Proposal, error) {
	if o.Name == "" {
		return nil, invalidOption(schema.OptionName, "a pasted Compose file needs a name")
	}
	text, variables, err := composefile.ExtractEnvironment(in.Compose, func(name string) bool { _, given := o.Variables[name]; return given })
	if err != nil {
		return nil, usageError("%s: %v", pastedFile, err)
	}
	if err := o.inheritOptions(in.Stored[ModuleFile]); err != nil {
		return nil, err
	}
	maps.Copy(variables, o.Variables)
	o.Variables, o.ComposeFiles = variables, []string{pastedFile}
	if err := os.WriteFile(filepath.Join(o.Dir, pastedFile), []byte(text), 0o600); err != nil {
		return nil, err
	}
	p, err := propose(ctx, o, o.Name)
	if err != nil {
		return nil, err
	}
	p.Snapshot = map[string][]byte{ModuleFile: p.text, pastedFile: []byte(text)}
	return &p.Proposal, nil
}

// inheritOptions retains the databases and the host name of an earlier pasted file. The rest of its module.json is about services
// that the new file may not have.
func (o *Options) inheritOptions(stored string) error {
	if stored == "" {
		return nil
	}
	earlier, err := schema.ParseModule(ModuleFile, []byte(stored))
	if err != nil {
		return err
	}
	if earlier.Compose == nil {
		return nil
	}
	o.lenient = !earlier.Compose.Strict
	for _, required := range earlier.Requires {
		o.With = append(slices.Clip(o.With), required.Name)
	}
	for _, service := range slices.Sorted(maps.Keys(earlier.Compose.Routes)) {
		if routes := earlier.Compose.Routes[service]; len(routes) > 0 && cmp.Or(earlier.Compose.Primary, service) == service {
			o.Host = cmp.Or(o.Host, routes[0].Host)
		}
	}
	return nil
}
