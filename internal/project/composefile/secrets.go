package composefile

import (
	"cmp"
	"context"
	"fmt"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// secretSource is where Docker Compose reads a secret's value. Compose secrets with the same source are
// imported as a single Mesh secret.
type secretSource struct {
	file      string
	variable  string
	definedIn string // the included project's env file that defines variable
	external  string
	env       bool // true if the secret comes from a Compose env_file, and so must be written to a file on the node
}

// declareGivenSecret declares a secret whose value the operator must supply, and returns its name. It also
// adds a warning that shows the `mesh secret give` command to run.
func (c *converter) declareGivenSecret(keyPath, preferredName string, from secretSource) string {
	name := c.secretNames.uniqueName(fmt.Sprintf("%#v", from), slugify(preferredName))
	if _, declared := c.module.OwnSecrets[name]; declared {
		return name
	}
	secret := schema.OwnSecret{Given: true}
	if from.env {
		secret.Path = "/etc/mesh/" + c.Name + "/secrets/" + name + ".env"
	}
	c.module.OwnSecrets[name] = secret
	steps, command := "run", fmt.Sprintf("mesh secret give %s %s --node NODE", c.Name, name)
	if from.file != "" {
		command += " --file " + shellQuote(displayPath(from.file))
	} else if from.variable != "" {
		steps = "set " + from.variable + " in your shell and run"
		command = fmt.Sprintf(`printf %%s "$%s" | %s`, shellQuote(from.variable), command)
	}
	c.addWarning(keyPath, "becomes a secret; after assigning the module, %s: %s", steps, command)
	return name
}

func (c *converter) declareSecretAndReturnPlaceholder(keyPath, preferredName string, object types.FileObjectConfig) *string {
	from := secretSource{file: object.File, variable: object.Environment}
	if object.External {
		from.external = object.Name
	}
	return new("${secret." + c.declareGivenSecret(keyPath, preferredName, from) + "}")
}

// containerFileFromReference returns the target path and permissions of a Compose secret or config. As in Docker Compose,
// the file is world-readable by default, because many images drop privileges before they read it.
func containerFileFromReference(ref types.FileReferenceConfig, dir string) schema.ContainerFile {
	file := schema.ContainerFile{Target: escapedAbsolutePath(absolutePath(dir, cmp.Or(ref.Target, ref.Source))), Mode: "0444"}
	if ref.Mode != nil {
		file.Mode = fmt.Sprintf("%04o", int64(*ref.Mode))
	}
	if ref.UID != "" || ref.GID != "" {
		file.Owner = cmp.Or(ref.UID, "0") + ":" + cmp.Or(ref.GID, "0")
	}
	return file
}

func (c *containerConverter) importSecrets() {
	for _, ref := range c.service.Secrets {
		file := containerFileFromReference(types.FileReferenceConfig(ref), "/run/secrets")
		file.Content = c.declareSecretAndReturnPlaceholder("secrets."+ref.Source, ref.Source, types.FileObjectConfig(c.Secrets[ref.Source]))
		c.resource.Files = append(c.resource.Files, file)
	}
}

func (c *containerConverter) importConfigs(ctx context.Context) {
	for _, ref := range c.service.Configs {
		config, file := c.Configs[ref.Source], containerFileFromReference(types.FileReferenceConfig(ref), "/")
		switch {
		case pathExists(config.File):
			if ref.Mode == nil {
				file.Mode = ""
			}
			c.importBind(ctx, types.ServiceVolumeConfig{Source: config.File, Target: file.Target, ReadOnly: true}, file)
			continue
		case config.File != "", config.Environment != "", bool(config.External):
			file.Content = c.declareSecretAndReturnPlaceholder("configs."+ref.Source, ref.Source, types.FileObjectConfig(config))
		default:
			file.Content = new(c.referToSecrets(config.Content))
		}
		c.resource.Files = append(c.resource.Files, file)
	}
}
