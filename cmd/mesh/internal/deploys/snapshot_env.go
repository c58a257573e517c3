package deploys

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// noteEditedEnvFile names the edits of a project's .env since its last upload, because a deploy does not apply them. What cannot
// be read only makes the notes less specific.
func noteEditedEnvFile(ctx context.Context, a *cli.App, client api.Caller, local cmdline.LocalModule, uploaded time.Time) {
	var module struct{ Compose schema.Compose }
	text, _ := input.ReadFile(local.File, schema.MaxModuleBytes)
	_ = json.Unmarshal(text, &module)
	name := filepath.Join(filepath.Dir(append(module.Compose.Files, ".")[0]), ".env")
	file := filepath.Join(filepath.Dir(local.File), name)
	info, err := os.Stat(file)
	if err != nil {
		return
	}
	if !info.ModTime().After(uploaded) || info.IsDir() {
		return
	}
	values, _ := composefile.ReadEnvFile(file)
	config, configErr := api.ConfigList.Do(ctx, client, api.ConfigRef{Module: local.Name})
	var unstored, unbuilt []string
	for _, variable := range slices.Sorted(maps.Keys(values)) {
		stored := slices.ContainsFunc(config.Variables, func(v api.ConfigVariable) bool { // a secret value cannot be compared
			return v.Name == variable && (!v.Plain || v.Value == values[variable])
		})
		if !stored && configErr == nil && module.Compose.Env[variable] == "" {
			unstored = append(unstored, variable)
		}
		if built, isCopied := module.Compose.Variables[variable]; isCopied && built != values[variable] {
			unbuilt = append(unbuilt, variable)
		}
	}
	var which string
	if len(unstored) > 0 {
		which = ", including " + shortlist.Join(unstored, ", ", 10)
	}
	// Unlike mesh config import, a launch leaves out development modes, and the variables that the mesh provides.
	fmt.Fprintf(a.Stderr, "note: %s has changed%s, but a deploy does not store it as config; to do so: mesh launch --env-file %[1]s\n", name, which)
	if len(unbuilt) > 0 {
		fmt.Fprintf(a.Stderr, "note: the build takes %s from module.json, and %s differs; to copy from it: mesh launch --plain %s\n",
			strings.Join(unbuilt, ", "), name, strings.Join(unbuilt, " --plain "))
	}
}
