package composefile

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/textfile"
	"github.com/mesh-control/mesh/schema"
)

// The functions in this file convert a service's uses of files for [Expand]. What the commit lacks comes from the config.

func projectDirectory(module string) string { return projectdir.Root(module) }

func (c *containerConverter) expandEnvironment() {
	s, env := c.source, map[string]string{}
	for _, file := range c.service.EnvFiles {
		relative, visible := s.relativePath(file.Path)
		if !visible {
			c.addError(c.keyPath("env_file"), "%v", outsideError(file.Path))
			continue
		}
		prefix := ""
		if file.Path != path.Join(c.dir, ".env") {
			prefix = schema.ConfigEnvPrefix + c.secretNames.uniqueName("env_file "+relative, slugify(strings.ReplaceAll(relative, ".env", ""))) + "."
		}
		s.result.Built.EnvFiles[c.resource.ID] = appendUnique(s.result.Built.EnvFiles[c.resource.ID], prefix)
		if !s.isFile(file.Path) {
			s.result.Files = appendUnique(s.result.Files, ConfigFile{Path: relative, Name: prefix, IsEnv: true, Optional: !bool(file.Required)})
			continue
		}
		s.result.EnvFiles = appendUnique(s.result.EnvFiles, relative)
		for name, value := range sortedByKey(c.readCommittedEnvFile(file)) {
			env[name] = s.deferValue(deferredValue{expression: schema.ConfigExpression{Name: prefix + name, Operator: "-", Text: value}})
		}
	}
	for name, value := range c.service.Environment {
		if value != nil {
			env[name] = schema.Escape(*value)
		}
	}
	if !isDatabase(c.service) {
		for name := range sortedByKey(s.supplied) {
			env[name] = s.deferValue(deferredValue{supplied: name})
		}
	}
	c.resource.Env = env
}

func (c *containerConverter) readCommittedEnvFile(file types.EnvFile) map[string]string {
	values, err := c.parseCommittedEnvFile(file)
	if err != nil {
		c.addError(c.keyPath("env_file"), "%v", err)
		return nil
	}
	return values
}

func (c *containerConverter) parseCommittedEnvFile(file types.EnvFile) (values map[string]string, _ error) {
	text, err := c.source.read(file.Path)
	if err != nil {
		return nil, err
	}
	text = textfile.ToUTF8(text)
	switch {
	case sopsfile.HasCiphertext(text):
		values, err = c.encryptedVariables(file.Path, text)
		for name := range sortedByKey(values) {
			_, isSupplied := c.source.supplied[name]
			if _, isOverridden := c.service.Environment[name]; !isOverridden && !isSupplied {
				c.source.result.Variables = append(c.source.result.Variables, Variable{Name: name, Where: c.locate(c.keyPath("env_file")), Required: true})
			}
		}
	case file.Format == "raw":
		values = parseRawEnvFile(text)
	default:
		var env envFile
		env, err = parseEnvFile(file.Path, text, types.Mapping(c.variables.values).Resolve, noVariables)
		values = env.values
	}
	if err != nil {
		return nil, err
	}
	return values, c.budget.spend(len(text)+mappingSize(values)+nodeCost*len(values), file.Path)
}

func parseRawEnvFile(text []byte) map[string]string {
	values := map[string]string{}
	for line := range strings.Lines(textfile.Decode(text)) {
		if name, value, found := strings.Cut(strings.TrimSpace(line), "="); found && !strings.HasPrefix(name, "#") {
			values[name] = value
		}
	}
	return values
}

// requireVariable returns the placeholder for a variable without which the module is held back.
func (c *converter) requireVariable(keyPath, name string) *string {
	s := c.source
	x := schema.ConfigExpression{Name: name, Operator: "?"}
	value, set := c.variables.values[name]
	if set {
		x.Operator, x.Text = "-", value
	}
	hasDefault := set && !s.isEncrypted(value)
	s.result.Variables = append(s.result.Variables, Variable{Name: name, Where: s.locate(keyPath), Required: !hasDefault, HasDefault: hasDefault})
	return new(s.deferValue(deferredValue{expression: x}))
}

// requireFile returns the placeholder for the content of a file that the commit lacks.
func (c *converter) requireFile(keyPath, name, file string) *string {
	name = schema.ConfigFilePrefix + c.secretNames.uniqueName("file "+name, slugify(name))
	if relative, visible := c.source.relativePath(file); visible {
		c.source.result.Files = appendUnique(c.source.result.Files, ConfigFile{Path: relative, Name: name})
	}
	return c.requireVariable(keyPath, name)
}

func (c *containerConverter) expandSecretsAndConfigs() {
	for _, ref := range c.service.Secrets {
		file := containerFileFromReference(types.FileReferenceConfig(ref), "/run/secrets")
		c.expandFileObject("secrets."+ref.Source, ref.Source, types.FileObjectConfig(c.Secrets[ref.Source]), file)
	}
	for _, ref := range c.service.Configs {
		file := containerFileFromReference(types.FileReferenceConfig(ref), "/")
		c.expandFileObject("configs."+ref.Source, ref.Source, types.FileObjectConfig(c.Configs[ref.Source]), file)
	}
}

func (c *containerConverter) expandFileObject(keyPath, name string, object types.FileObjectConfig, file schema.ContainerFile) {
	switch {
	case object.Environment != "":
		file.Content = c.requireVariable(keyPath, object.Environment)
	case c.source.isFile(object.File):
		file.Source, _ = c.source.relativePath(object.File)
		if strings.HasPrefix(keyPath, "secrets.") {
			c.addWarning(keyPath, "%s is committed, so it is not secret; if git ignores it, its content comes from the config", file.Source)
		}
	case object.File != "" || bool(object.External):
		file.Content = c.requireFile(keyPath, name, object.File)
	default:
		file.Content = new(schema.Escape(object.Content))
	}
	c.resource.Files = append(c.resource.Files, file)
}

// looksLikeSettings reports whether a path names a file of settings. Any other missing path is taken for a directory.
func looksLikeSettings(name string) bool {
	base, extension := path.Base(name), path.Ext(name)
	isKnown := slices.Contains(configExtensions, extension) || slices.Contains([]string{".json", ".yml", ".yaml", ".toml", ".ini", ".xml"}, extension)
	return base == ".env" || strings.HasPrefix(base, ".env.") || (isKnown && base != extension)
}

// expandBind converts v, which is one of mounts. Unlike in an import, no persistent directory is inside another; see package projectdir.
func (c *containerConverter) expandBind(v types.ServiceVolumeConfig, mounts []mount) {
	s, m := c.source, schema.Mount{Target: v.Target, ReadOnly: v.ReadOnly}
	source, visible := s.resolve(v.Source)
	relative, _ := s.relativePath(source)
	mode, size, exists := s.stat(source)
	inline, isInline := s.contents[[2]string{c.service.Name, v.Target}]
	file, permissions := schema.ContainerFile{Target: v.Target}, 0o444
	if !v.ReadOnly {
		permissions |= 0o200
	}
	switch isFile := exists && mode.IsRegular(); {
	case isInline:
		if file.Content = new(schema.Escape(inline.text)); strings.HasPrefix(inline.text, "#!") {
			permissions |= 0o111
		}
	case !path.IsAbs(v.Source):
		c.addError(c.keyPath("volumes"), "%s is not a Linux path; use a path in the project or on the node", v.Source)
	case isWithinDir(path.Clean(v.Source), path.Dir(projectDirectory(c.Name))): // needs no grant, but may be a committed link
		c.addError(c.keyPath("volumes"), "%s is in Mesh's copy of the project; mount it by its path in the project, as in ./data", v.Source)
	case !isWithinDir(v.Source, mountPoint):
		isNodeFile := path.Ext(v.Source) == ".sock" || path.Dir(v.Source) == "/etc"
		m.Source, m.Create = schema.Escape(path.Clean(v.Source)), v.Bind != nil && bool(v.Bind.CreateHostPath) && !isNodeFile
	case !visible:
		c.addError(c.keyPath("volumes"), "%v", outsideError(v.Source))
	case !exists && looksLikeSettings(source):
		file.Content = c.requireFile(c.keyPath("volumes"), relative, source)
	case isFile && !v.ReadOnly && c.looksLikeData(source, size, v.Target):
		c.checkFileIsShared(source)
		m.Source = c.addFlatDirectory(path.Dir(source), "-files") + "/" + schema.Escape(path.Base(source))
	case isFile && size <= schema.MaxContainerFile:
		if file.Source = relative; mode&0o100 != 0 {
			permissions |= 0o111
		}
	case isFile:
		m.Source = c.addArchiveResource(path.Dir(source), nil) + "/" + schema.Escape(path.Base(source))
	case v.ReadOnly && s.hasContent(source) && !c.isWritten(source) && !c.lacksMountPoint(v, source, mounts):
		m.Source = c.addArchiveResource(source, nil)
	default:
		m.Source = c.addFlatDirectory(source, "")
	}
	if m.Source == "" {
		file.Mode = cmp.Or(inline.mode, fmt.Sprintf("%04o", permissions))
		c.resource.Files = append(c.resource.Files, file)
		return
	}
	c.resource.Mounts = append(c.resource.Mounts, m)
}

// looksLikeData reports whether writes to a committed file must persist. Authors often omit ":ro" on settings.
func (c *converter) looksLikeData(source string, size int64, target string) bool {
	isSettings := slices.Contains(configExtensions, path.Ext(target)) || strings.Contains(target, "/etc/")
	if size == 0 || size > maxSourceFile || !isSettings {
		return true
	}
	content, _ := c.source.read(source) // the size has been checked
	return bytes.IndexByte(content, 0) >= 0
}

// lacksMountPoint reports whether the host must create a target inside outer, which it cannot in an archive.
func (c *containerConverter) lacksMountPoint(outer types.ServiceVolumeConfig, source string, mounts []mount) bool {
	return slices.ContainsFunc(mounts, func(inner mount) bool {
		below, nested := strings.CutPrefix(inner.Target, outer.Target+"/")
		if !nested {
			return false
		}
		_, _, exists := c.source.stat(path.Join(source, below))
		return !exists
	})
}

// writtenSources returns the project's paths that any service mounts writable.
func (c *converter) writtenSources() []string {
	if c.persistent == nil {
		c.persistent = []string{}
		for _, s := range c.services {
			for _, m := range c.serviceMounts(s, "") {
				if source, visible := c.source.resolve(m.Source); m.Type == types.VolumeTypeBind && !m.ReadOnly && visible {
					c.persistent = appendUnique(c.persistent, source)
				}
			}
		}
	}
	return c.persistent
}

// addFlatDirectory adds the persistent directory for a directory of the project, with its committed files, and returns its
// path on the node. The suffix keeps the directories whose files are mounted apart from those that are mounted whole.
func (c *containerConverter) addFlatDirectory(dir, suffix string) string {
	relative, _ := c.source.relativePath(dir)
	r := schema.Resource{Type: schema.TypeDirectory, Path: projectDirectory(c.Name) + suffix + "/" + projectdir.Base(relative)}
	r.ID = c.ids.uniqueName("directory "+r.Path, slugify("dir-"+relative))
	r.Owner = cmp.Or(c.numericWriter(func(source string) bool { return source == dir }),
		c.numericWriter(func(source string) bool {
			return suffix == "" && isWithinDir(source, mountPoint) && isWithinDir(dir, source)
		}))
	c.addResource(r)
	c.resource.After = appendUnique(c.resource.After, r.ID)
	if c.source.hasContent(dir) {
		c.addArchiveResource(dir, &r)
	}
	return r.Path
}

// numericWriter returns the user of the first service that has a numeric one, and a writable mount whose source matches.
func (c *converter) numericWriter(matches func(source string) bool) string {
	writes := func(v types.ServiceVolumeConfig) bool { return !v.ReadOnly && matches(v.Source) }
	for _, s := range c.services {
		if numericUser.MatchString(s.User) && slices.ContainsFunc(s.Volumes, writes) {
			return s.User
		}
	}
	return ""
}
