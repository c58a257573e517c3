package project

import (
	"cmp"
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

// generateComposeSecrets has the mesh generate the signing secrets that a new Compose project leaves to its user, and reports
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
	for _, r := range applications {
		for name, value := range r.Env {
			if isPlaceholderSecret(name, value) {
				examples[name] = append(examples[name], value)
			}
		}
	}
	secrets := map[string]schema.OwnSecret{}
	env := map[string]string{}
	for _, variable := range scaffold.SigningSecrets(examples) {
		given := o.Variables[variable]
		isDeclared := slices.ContainsFunc(applications, func(r schema.Resource) bool {
			reference, _, _ := strings.Cut(strings.TrimSuffix(r.Env[variable], "}"), " ")
			return r.Env[variable] != "" && reference != "${config."+variable && !isPlaceholderSecret(variable, r.Env[variable])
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

// refuseMissingEnvFiles fails for an env file without which Compose would not start the project.
func (p *proposal) refuseMissingEnvFiles(files []composefile.ConfigFile, o Options) error {
	for _, file := range files {
		isGiven := slices.ContainsFunc(slices.Collect(maps.Keys(p.Config)), func(name string) bool { return strings.HasPrefix(name, file.Name) })
		if !file.IsEnv || file.Optional || isGiven || fileExists(filepath.Join(o.Dir, file.Path)) {
			continue
		}
		remedy := "create it"
		if example := file.Path + ".example"; fileExists(filepath.Join(o.Dir, example)) {
			remedy += " from " + example
		}
		return invalidOption(schema.OptionVariables, "the env_file %s is missing; %s, or give its variables as %sNAME=value with %s",
			file.Path, remedy, file.Name, cmp.Or(o.Labels[schema.OptionVariables], "--env-file"))
	}
	return nil
}

// placeholderValue matches a value that asks to be replaced.
var placeholderValue = regexp.MustCompile(`(?i)^(please[ _-]?)?(change|replace|your|generate|insert)|^<.*>$`)

func isPlaceholderSecret(name, value string) bool {
	return composefile.IsCredential(name, value) && placeholderValue.MatchString(value)
}

// checkComposePlaceholders points out the literal values in a Compose file that its authors left for the user to edit. It fails
// for a credential of a service that visitors can reach, unless that is only the password of one of the project's databases.
func (p *proposal) checkComposePlaceholders() error {
	isDatabasePassword := func(value string) bool {
		return slices.ContainsFunc(p.Module.Resources, func(r schema.Resource) bool {
			return composefile.IsDatabaseImage(p.Module.Artifacts[r.Artifact].Reference) && slices.Contains(slices.Collect(maps.Values(r.Env)), value)
		})
	}
	exposed := map[string]bool{}
	others := map[string]bool{}
	for _, r := range p.Module.Resources {
		for name, value := range r.Env {
			switch isSample := isPlaceholderSecret(name, value); {
			case isSample && len(r.Routes)+len(r.Ports) > 0 && !isDatabasePassword(value):
				exposed[name] = true
			case isSample, ownAddress.MatchString(name) && localURL.MatchString(value):
				others[name] = true
			}
		}
	}
	const remedy = "write ${NAME} there, and your value to .env"
	if len(exposed) > 0 {
		return usageError("not secret, because the Compose file has a placeholder: %s; %s", listVariables(slices.Sorted(maps.Keys(exposed))), remedy)
	}
	if len(others) > 0 {
		p.addDecision("the Compose file has a placeholder or a localhost URL in %s; %s", listVariables(slices.Sorted(maps.Keys(others))), remedy)
	}
	return nil
}
