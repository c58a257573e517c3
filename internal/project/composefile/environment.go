package composefile

import (
	"os"
	"path/filepath"
	"strings"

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
			c.checkEnvFile(file.Path)
		}
	}
	if len(formats) > 1 {
		c.addWarning(c.keyPath("env_file.format"), "raw is not imported: all env files of a container have one format; put the raw values in single quotes")
	}
}

// checkEnvFile fails the import if an env_file has a syntax error. It warns if the file uses variables from
// .env, which is not copied to the node.
func (c *containerConverter) checkEnvFile(file string) {
	dotEnv := filepath.Join(c.dir, ".env")
	if !pathExists(file) || file == dotEnv {
		return
	}
	_, err := readEnvFile(file, func(name string) (string, bool) {
		if _, fromDotEnv := c.variables.dotEnv[name]; fromDotEnv && c.service.EnvFiles[0].Path != dotEnv {
			c.addWarning(c.keyPath("env_file"), "%s takes %s from .env, which the node does not have; define it in the file that you give", displayPath(file), name)
		}
		return "", false
	}, func(name string) (string, bool) { return name, true }) // the node may define the others
	if err != nil {
		c.addError(c.keyPath("env_file"), "%v", err)
	}
}
