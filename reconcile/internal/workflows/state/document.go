package state

import (
	"io/fs"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// document is a mesh.json in which every managed field is a flat list.
type document struct {
	schema.Mesh
	variables []variable          // replaces Config
	policies  []schema.MeshBackup // replaces Backup
	files     sopsfile.Set
	commit    string   // empty unless it is the watched file
	origin    string   // see [api.StateIn.Origin]
	part      filePart // zero for a whole file
}

// variable is one variable of a config.
type variable struct {
	Config api.ConfigRef `json:"-"`
	Name   string        `json:"-"`
	Value  *string       `json:"value,omitempty"` // nil for a secret
	From   string        `json:"-"`
}

func newDocument(mesh *schema.Mesh, encrypted map[string][]byte) (*document, error) {
	files, err := sopsfile.Load(mesh, func(name string) ([]byte, error) {
		if content, sent := encrypted[name]; sent {
			return content, nil
		}
		return nil, fs.ErrNotExist
	})
	if err != nil {
		return nil, &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
	}
	d := &document{Mesh: *mesh, files: files}
	if mesh.Backup != nil {
		d.policies = []schema.MeshBackup{*mesh.Backup}
	}
	if mesh.Config != nil {
		d.variables = []variable{}
	}
	for _, config := range mesh.Config {
		d.addVariables(config)
	}
	return d, nil
}

func (d *document) addVariables(config schema.MeshConfig) {
	byName := map[string]variable{}
	for _, name := range config.Secret {
		byName[name] = variable{}
	}
	for name, value := range config.Plain {
		byName[name] = variable{Value: &value}
	}
	for _, file := range config.Files {
		for _, name := range d.files.Keys(file) {
			byName[name] = variable{From: sopsfile.Reference(file, name)}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		v := byName[name]
		v.Config = api.ConfigRef{Module: config.Module, Previews: config.Previews}
		v.Name = name
		d.variables = append(d.variables, v)
	}
}

// toMesh is the inverse of [newDocument]. The variables must be sorted.
func (d *document) toMesh() schema.Mesh {
	mesh := d.Mesh
	if len(d.policies) > 0 && len(flatten(d.policies[0])) > 0 {
		mesh.Backup = &d.policies[0]
	}
	if d.variables != nil {
		mesh.Config = []schema.MeshConfig{}
	}
	for i, v := range d.variables {
		if i == 0 || v.Config != d.variables[i-1].Config {
			mesh.Config = append(mesh.Config, schema.MeshConfig{Module: v.Config.Module, Previews: v.Config.Previews, Plain: map[string]string{}})
		}
		config := &mesh.Config[len(mesh.Config)-1]
		switch file, _ := sopsfile.Split(v.From); {
		case v.Value != nil:
			config.Plain[v.Name] = *v.Value
		case file != "":
			config.Files = sortedSet(append(config.Files, file))
		default:
			config.Secret = append(config.Secret, v.Name)
		}
	}
	return mesh
}
