package composefile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/paths"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/textfile"
)

// compose-go reads included and extended files from the machine's disk. The functions in this file turn a project into
// documents without "include", "extends" and variables, which it only has to merge.

// sourceScope is the context in which a Compose file is read.
type sourceScope struct {
	dir     string        // base of relative paths
	values  types.Mapping // the variables that env files define
	parents []string      // the includes and extensions that led here
}

// forbidFileAccess turns off everything for which compose-go would use this machine's files or variables.
func forbidFileAccess(o *loader.Options) {
	o.SkipInclude, o.SkipExtends, o.ResolvePaths = true, true, false
	o.Interpolate.Substitute = func(text string, _ template.Mapping) (string, error) { return text, nil } // it still converts types
}

// resolvePaths makes a model's paths absolute.
func (p *project) resolvePaths(model map[string]any, dir string) error {
	var replaceHome func(value any, isPath bool) any
	replaceHome = func(value any, isPath bool) any {
		switch value := value.(type) {
		case string:
			if rest, isHome := strings.CutPrefix(value, "~"); isHome && isPath {
				return path.Join(p.files.home(), rest)
			}
		case []any:
			for i := range value {
				value[i] = replaceHome(value[i], isPath)
			}
		case map[string]any:
			for key := range value {
				value[key] = replaceHome(value[key], slices.Contains([]string{"source", "file", "path", "context", "device", "label_file"}, key))
			}
		}
		return value
	}
	replaceHome(model, false)
	err := paths.ResolveRelativePaths(model, dir, nil)
	restoreTreePaths(model)
	return err
}

// restoreTreePaths undoes what compose-go does to a tree's paths on Windows. It joins them with backslashes, and joins a path
// that it has already resolved to the directory again, because that has no drive letter.
func restoreTreePaths(value any) any {
	switch value := value.(type) {
	case string:
		if root := `\` + mountPoint[1:]; filepath.Separator != '/' && strings.HasPrefix(value, root) {
			return filepath.ToSlash(value[strings.LastIndex(value, root):])
		}
	case []any:
		for i := range value {
			value[i] = restoreTreePaths(value[i])
		}
	case map[string]any:
		for key := range value {
			value[key] = restoreTreePaths(value[key])
		}
	}
	return value
}

// mergeDocuments merges documents without validating them, and returns the result with absolute paths.
func (p *project) mergeDocuments(ctx context.Context, files []types.ConfigFile, dir string, addDefaults bool) (*yaml.Node, error) {
	model, err := loader.LoadModelWithContext(ctx, types.ConfigDetails{WorkingDir: dir, ConfigFiles: files}, forbidFileAccess, func(o *loader.Options) {
		o.SetProjectName("part", true)
		o.SkipValidation, o.SkipNormalization, o.SkipDefaultValues = true, true, !addDefaults
	})
	if err == nil {
		err = cmp.Or(ctx.Err(), p.resolvePaths(model, dir))
	}
	if err != nil {
		return nil, err
	}
	var merged yaml.Node
	return &merged, merged.Encode(model)
}

func configFile(name string, document *yaml.Node) (types.ConfigFile, error) {
	text, err := encodeYAML([]*yaml.Node{document})
	return types.ConfigFile{Filename: name, Content: text}, err
}

func (p *project) readSourceDocuments(file string) ([]*yaml.Node, error) {
	if documents, known := p.documents[file]; known {
		return documents, nil
	}
	text, err := p.files.read(file)
	if err != nil {
		return nil, err
	}
	text = []byte(textfile.Decode(text))
	documents, err := parseYAML(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	for _, document := range documents {
		// The size is checked before anything follows an alias. Each document is validated together with all earlier ones.
		if err := p.budget.spend(includeCost+p.expandedSize(document), file); err != nil {
			return nil, err
		}
		if document.Kind != yaml.MappingNode || isVersion1(document) {
			return nil, fmt.Errorf(`%s:%d: the services must be indented under a "services:" line`, file, document.Line)
		}
	}
	if len(documents) == 0 {
		return nil, fmt.Errorf("%s is empty", file)
	}
	if p.source != nil {
		p.scanForCoolify(text, documents)
	} else {
		p.scanImportedFile(file, documents)
	}
	p.documents[file] = documents
	return documents, nil
}

// withEnvFiles adds the variables of env files that the scope lacks. Without any, it uses a committed .env.
func (p *project) withEnvFiles(in sourceScope, files []string) (sourceScope, error) {
	if dotEnv := absolutePath(in.dir, ".env"); len(files) == 0 && p.files.isFile(dotEnv) {
		files = []string{dotEnv}
	}
	own := types.Mapping{}
	for _, file := range slices.DeleteFunc(files, func(file string) bool { return file == "/dev/null" }) {
		env, err := p.readInterpolationFile(file, in.values.Resolve, own.Resolve)
		if err = cmp.Or(err, p.budget.spend(nodeCost+len(env.text)+mappingSize(env.values), file)); err != nil {
			return in, err
		}
		own, p.variables.files = types.Mapping(env.values).Clone().Merge(own), append(p.variables.files, env)
	}
	in.values = in.values.Clone().Merge(own)
	return in, p.budget.spend(mappingSize(in.values), "the variables of "+in.dir)
}

// flattenFiles returns the documents of a project's files, each after the projects that it includes.
func (p *project) flattenFiles(ctx context.Context, files []string, in sourceScope) (flat []types.ConfigFile, err error) {
	for _, file := range files {
		documents, err := p.readSourceDocuments(file)
		if err != nil {
			return nil, err
		}
		for _, document := range documents {
			for _, item := range cmp.Or(mappingValue(document, "include"), &yaml.Node{}).Content {
				included, err := p.flattenInclude(ctx, p.rewrite(item, field{file: file, keys: []string{"include"}, values: in.values}), in)
				if err != nil {
					return nil, fmt.Errorf("%s:%d: include: %w", file, item.Line, err)
				}
				flat = append(flat, included...)
			}
			own, err := p.flattenDocument(ctx, file, document, in)
			if err != nil {
				return nil, err
			}
			flat = append(flat, own)
		}
	}
	return flat, p.budget.err
}

func (p *project) flattenDocument(ctx context.Context, file string, document *yaml.Node, in sourceScope) (types.ConfigFile, error) {
	if err := cmp.Or(ctx.Err(), p.budget.spend(includeCost, file)); err != nil {
		return types.ConfigFile{}, err
	}
	flat := p.rewrite(document, field{file: file, values: in.values})
	if p.budget.err != nil {
		return types.ConfigFile{}, p.budget.err
	}
	services := cmp.Or(mappingValue(flat, "services"), &yaml.Node{})
	for i := 1; services.Kind == yaml.MappingNode && i < len(services.Content); i += 2 {
		name := services.Content[i-1].Value
		extended, err := p.applyExtends(ctx, name, services.Content[i], file, in)
		if err != nil {
			return types.ConfigFile{}, fmt.Errorf("%s: services.%s.extends: %w", p.locate("services."+name+".extends"), name, err)
		}
		services.Content[i] = extended
	}
	p.declareVolumes(flat)
	return configFile(file, flat)
}

// scalarPaths returns the absolute paths in n, a string or a list of strings.
func scalarPaths(n *yaml.Node, dir string) (list []string) {
	n = cmp.Or(n, &yaml.Node{})
	for _, item := range append([]*yaml.Node{n}, n.Content...) {
		if item.Kind == yaml.ScalarNode && item.Value != "" {
			list = append(list, absolutePath(dir, item.Value))
		}
	}
	return list
}

func (p *project) flattenInclude(ctx context.Context, item *yaml.Node, parent sourceScope) ([]types.ConfigFile, error) {
	files := scalarPaths(cmp.Or(mappingValue(item, "path"), item), parent.dir)
	if len(files) == 0 {
		return nil, errors.New("the path is empty")
	}
	if slices.Contains(parent.parents, files[0]) {
		return nil, fmt.Errorf("%s includes itself; remove one of the includes", files[0])
	}
	dir := append(scalarPaths(mappingValue(item, "project_directory"), parent.dir), absolutePath(files[0], ".."))[0]
	envFiles := scalarPaths(mappingValue(item, "env_file"), parent.dir)
	key := fmt.Sprintf("%q %q %q", dir, files, envFiles)
	if p.included[key] {
		return nil, nil
	}
	p.included[key] = true
	in, err := p.withEnvFiles(sourceScope{dir, parent.values, append(slices.Clip(parent.parents), files[0])}, envFiles)
	if err != nil {
		return nil, err
	}
	flat, err := p.flattenFiles(ctx, files, in)
	if err != nil {
		return nil, err
	}
	// compose-go refuses an empty result, as from a file that only includes projects which were already read.
	flat = slices.Insert(flat, 0, types.ConfigFile{Filename: files[0], Content: []byte("services: {}")})
	merged, err := p.mergeDocuments(ctx, flat, dir, true)
	if err != nil {
		return nil, err
	}
	included, err := configFile(files[0], merged)
	return []types.ConfigFile{included}, err
}

// applyExtends merges a rewritten service into the one that it extends, if any.
func (p *project) applyExtends(ctx context.Context, name string, service *yaml.Node, file string, in sourceScope) (*yaml.Node, error) {
	extends := takeKey(service, "extends")
	if extends == nil {
		return service, nil
	}
	baseName, baseScope := cmp.Or(mappingValue(extends, "service"), extends).Value, in
	for _, other := range scalarPaths(mappingValue(extends, "file"), in.dir) {
		file, baseScope.dir = other, absolutePath(other, "..")
	}
	if slices.Contains(in.parents, file+" "+baseName) {
		return nil, fmt.Errorf("%s in %s extends itself; remove one of the extensions", baseName, file)
	}
	baseScope.parents = append(slices.Clip(in.parents), file+" "+baseName)
	documents, err := p.readSourceDocuments(file)
	if err = cmp.Or(err, p.budget.spend(includeCost/4, "services."+name)); err != nil {
		return nil, err
	}
	var base *yaml.Node
	for _, document := range documents {
		base = cmp.Or(mappingValue(mappingValue(document, "services"), baseName), base)
	}
	if base == nil {
		return nil, fmt.Errorf("%s has no service %q", file, baseName)
	}
	base = p.rewrite(base, field{file: file, keys: []string{"services", name}, values: in.values, inherited: true})
	if base, err = p.applyExtends(ctx, name, base, file, baseScope); err != nil {
		return nil, err
	}
	// Each link of a chain encodes and decodes everything that it inherits.
	if err := p.budget.spend(2*p.expandedSize(base), "services."+name); err != nil {
		return nil, err
	}
	if baseScope.dir != in.dir { // resolve its paths from its own directory
		if base, err = p.mergeServices(ctx, baseScope.dir, base); err != nil {
			return nil, err
		}
	}
	return p.mergeServices(ctx, in.dir, base, service)
}

func (p *project) mergeServices(ctx context.Context, dir string, services ...*yaml.Node) (*yaml.Node, error) {
	files := make([]types.ConfigFile, len(services))
	for i, service := range services {
		var err error
		if files[i], err = configFile("service", mappingOf("services", mappingOf("service", service))); err != nil {
			return nil, err
		}
	}
	merged, err := p.mergeDocuments(ctx, files, dir, false)
	return cmp.Or(mappingValue(mappingValue(merged, "services"), "service"), &yaml.Node{Kind: yaml.MappingNode}), err
}

func stringNode(text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Style: yaml.DoubleQuotedStyle, Value: text}
}

func mappingOf(key string, value *yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{stringNode(key), value}}
}

// takeKey removes a key from a rewritten mapping, and returns its value or nil.
func takeKey(n *yaml.Node, key string) *yaml.Node {
	for i := 1; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if value := n.Content[i]; n.Content[i-1].Value == key {
			n.Content = slices.Delete(n.Content, i-1, i+1)
			return value
		}
	}
	return nil
}
