package composefile

import (
	"cmp"
	"context"
	"fmt"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// secretSource is where Compose reads a secret's value. Equal sources share one secret.
type secretSource struct {
	file     string
	variable string
	external string
	env      bool // an env file, which needs a path on the node
}

// declareGivenSecret declares a secret that an operator gives, notes the command, and returns its name.
func (c *converter) declareGivenSecret(where, wanted string, from secretSource) string {
	name := c.secretNames.assign(fmt.Sprintf("%#v", from), slug(wanted))
	if _, declared := c.module.OwnSecrets[name]; declared {
		return name
	}
	secret := schema.OwnSecret{Given: true}
	if from.env {
		secret.Path = "/etc/mesh/" + c.Name + "/secrets/" + name + ".env"
	}
	c.module.OwnSecrets[name] = secret
	command := fmt.Sprintf("mesh secret give %s %s --node NODE", c.Name, name)
	if from.file != "" {
		command += " --file " + shellWord(displayPath(from.file))
	} else if from.variable != "" {
		command = fmt.Sprintf(`printf %%s "$%s" | %s`, shellWord(from.variable), command)
	}
	c.note(where, "becomes a secret; after assigning the module, run: %s", command)
	return name
}

func (c *converter) secretContent(where, wanted string, object types.FileObjectConfig) *string {
	from := secretSource{file: object.File, variable: object.Environment}
	if object.External {
		from.external = object.Name
	}
	return new("${secret." + c.declareGivenSecret(where, wanted, from) + "}")
}

// containerFile returns the place and permissions of a secret or config. As in Compose, every
// user in the container can read it by default: many images drop privileges before they do.
func containerFile(ref types.FileReferenceConfig, dir string) schema.ContainerFile {
	file := schema.ContainerFile{Target: containerPath(absolute(dir, cmp.Or(ref.Target, ref.Source))), Mode: "0444"}
	if ref.Mode != nil {
		file.Mode = fmt.Sprintf("%04o", int64(*ref.Mode))
	}
	if ref.UID != "" || ref.GID != "" {
		file.Owner = cmp.Or(ref.UID, "0") + ":" + cmp.Or(ref.GID, "0")
	}
	return file
}

func (c *container) importSecrets() {
	for _, ref := range c.service.Secrets {
		file := containerFile(types.FileReferenceConfig(ref), "/run/secrets")
		file.Content = c.secretContent("secrets."+ref.Source, ref.Source, types.FileObjectConfig(c.Secrets[ref.Source]))
		c.resource.Files = append(c.resource.Files, file)
	}
}

func (c *container) importConfigs(ctx context.Context) {
	for _, ref := range c.service.Configs {
		config, file := c.Configs[ref.Source], containerFile(types.FileReferenceConfig(ref), "/")
		switch {
		case exists(config.File):
			if ref.Mode == nil {
				file.Mode = ""
			}
			c.importBind(ctx, types.ServiceVolumeConfig{Source: config.File, Target: file.Target, ReadOnly: true}, file)
			continue
		case config.File != "", config.Environment != "", bool(config.External):
			file.Content = c.secretContent("configs."+ref.Source, ref.Source, types.FileObjectConfig(config))
		default:
			file.Content = new(c.referenceSecrets(c.variables.mark.Replace(c.variables.tagged.Configs[ref.Source].Content)))
		}
		c.resource.Files = append(c.resource.Files, file)
	}
}
