package project

import (
	"context"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/schema"
)

// generateComposeSecrets has the mesh generate the signing secrets that a new Compose project's env example names, and reports
// whether there are any. compose.env reaches every service but the databases, so those must all run one image.
func (p *proposal) generateComposeSecrets(ctx context.Context, module *schema.Module, expansion *composefile.Expansion, o Options) (bool, error) {
	builder, err := o.Rules.Scaffold(ctx, o.Dir)
	if err != nil {
		return false, err
	}
	applications := slices.DeleteFunc(slices.Clone(expansion.Module.Resources), func(r schema.Resource) bool {
		return !r.RunsImage() || composefile.IsDatabaseImage(expansion.Module.Artifacts[r.Artifact].Reference)
	})
	mayHaveOwnValues := slices.ContainsFunc(expansion.Files, func(file composefile.ConfigFile) bool { return file.IsEnv && file.Name != "" })
	if mayHaveOwnValues || slices.ContainsFunc(applications, func(r schema.Resource) bool { return r.Artifact != applications[0].Artifact }) {
		return false, nil
	}
	examples := scaffold.ExampleValues(builder)
	secrets := map[string]schema.OwnSecret{}
	env := map[string]string{}
	for _, variable := range scaffold.SigningSecrets(examples) {
		given := o.Variables[variable]
		isDeclared := slices.ContainsFunc(applications, func(r schema.Resource) bool {
			reference, _, _ := strings.Cut(strings.TrimSuffix(r.Env[variable], "}"), " ")
			return r.Env[variable] != "" && reference != "${config."+variable
		})
		if isDeclared || (given != "" && !slices.Contains(examples[variable], given)) {
			continue
		}
		name := strings.ReplaceAll(strings.ToLower(variable), "_", "-")
		secrets[name] = schema.OwnSecret{Shared: true, Format: "hex:64"}
		env[variable] = "${secret." + name + "}"
		p.Notes = append(p.Notes, variable+" is generated, as the secret "+name)
	}
	if len(secrets) == 0 {
		return false, nil
	}
	maps.Copy(env, module.Compose.Env)
	module.Compose.Env = env
	module.OwnSecrets = secrets
	return true, nil
}

// flagMissingEnvFiles points out the env files without which Compose would not start the project.
func (p *proposal) flagMissingEnvFiles(files []composefile.ConfigFile, o Options) {
	for _, file := range files {
		isGiven := slices.ContainsFunc(slices.Collect(maps.Keys(p.Config)), func(name string) bool { return strings.HasPrefix(name, file.Name) })
		if !file.IsEnv || file.Optional || isGiven || fileExists(filepath.Join(o.Dir, file.Path)) {
			continue
		}
		remedy := "create it"
		if example := file.Path + ".example"; fileExists(filepath.Join(o.Dir, example)) {
			remedy += " from " + example
		}
		p.addDecision("the env_file %s is missing, so its services start without those variables; %s, and launch again", file.Path, remedy)
	}
}

// placeholderValue matches a value that asks to be replaced.
var placeholderValue = regexp.MustCompile(`(?i)^(please[ _-]?)?(change|replace|your|generate|insert)|^<.*>$`)

// flagComposePlaceholders points out the literal values in a Compose file that its authors left for the user to edit.
func (p *proposal) flagComposePlaceholders() {
	names := map[string]bool{}
	for _, r := range p.Module.Resources {
		for name, value := range r.Env {
			isSample := composefile.IsCredential(name, value) && placeholderValue.MatchString(value)
			if isSample || (ownAddress.MatchString(name) && localURL.MatchString(value)) {
				names[name] = true
			}
		}
	}
	if len(names) > 0 {
		p.addDecision("the Compose file has a placeholder or a localhost URL in %s; write ${NAME} there, and your value to .env",
			listVariables(slices.Sorted(maps.Keys(names))))
	}
}
