package composefile

import (
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

func (c *containerConverter) importEnvironment() {
	c.resource.Env = map[string]string{}
	var fromShell []string
	for name, value := range sortedByKey(c.service.Environment) {
		if value == nil {
			fromShell = append(fromShell, name)
			continue
		}
		if *value == "" {
			c.refuseEmptyPassword(name)
		}
		c.resource.Env[name] = c.referToSecrets(*value)
		if !c.placeholders.pattern.MatchString(*value) && variableLooksSecret(name, *value) {
			c.addWarning(c.keyPath("environment."+name), "the value is readable in module.json; consider an own secret and ${secret.NAME}")
		}
	}
	if len(fromShell) > 0 {
		c.addWarning(c.keyPath("environment"), "not imported, as the values come from the shell: %s; "+
			"set them in .env and import again, or use ${secret.NAME}", strings.Join(fromShell, ", "))
	}
}

// referToSecrets escapes text, and replaces each placeholder in it with ${secret.NAME}. It also declares NAME in the
// module as a secret that the operator must supply.
func (c *converter) referToSecrets(text string) string {
	return c.placeholders.replace(schema.Escape(text), func(secret secretVariable) string {
		where, from := "${"+secret.name+"}", secretSource{variable: secret.name}
		if secret.file != filepath.Join(c.dir, ".env") {
			where, from.definedIn = where+" in "+displayPath(secret.file), secret.file
		}
		return "${secret." + c.declareGivenSecret(where, secret.name, from) + "}"
	})
}

// importEnvFiles converts each env_file to a secret whose value the operator supplies, because the file may
// contain passwords.
func (c *containerConverter) importEnvFiles() {
	r, formats := &c.resource, map[bool]bool{}
	defined := types.Mapping{} // the variables that the node has when it reads the next file
	for name := range c.service.Environment {
		defined[name] = name
	}
	for _, file := range c.service.EnvFiles {
		info, err := os.Stat(file.Path)
		if (err != nil && !bool(file.Required)) || (err == nil && info.Size() == 0) {
			c.addWarning(c.keyPath("env_file"), "%s is not imported: it is empty, or optional and missing", displayPath(file.Path))
			continue
		}
		text, _ := readFileWithSizeLimit(file.Path) // a missing file is given later
		if err := refuseCiphertext(file.Path, text); err != nil {
			c.addError(c.keyPath("env_file"), "%v", err)
			continue
		}
		name := c.declareGivenSecret(c.keyPath("env_file"), c.service.Name+"-env", secretSource{file: file.Path, env: true})
		r.EnvFiles = append(r.EnvFiles, c.module.OwnSecrets[name].Path)
		raw := file.Format == "raw"
		if formats[raw] = true; !raw {
			r.EnvFileFormat = schema.EnvFileCompose
			c.checkEnvFile(file.Path, defined)
		}
	}
	if len(formats) > 1 {
		c.addError(c.keyPath("env_file.format"), "all env files of a container must have one format; remove raw, and put its values in single quotes")
	}
}

// checkEnvFile fails the import if the node would misread an env_file, as it would one that refers to .env. It adds the file's
// variables to defined.
func (c *containerConverter) checkEnvFile(file string, defined types.Mapping) {
	if !pathExists(file) {
		return
	}
	env, err := readEnvFile(file, noVariables, defined.Resolve)
	if err != nil {
		c.addError(c.keyPath("env_file"), "%v", err)
	}
	maps.Copy(defined, env.values)
}
