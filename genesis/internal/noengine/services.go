package noengine

import (
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// ArchiveID is the ID of the resource that holds a service's program.
const ArchiveID = "files"

// containers names the container of each module that becomes a service. The others run BuildKit, and are dropped.
var containers = map[string]string{"controller": "server", "catalogue": "server", "builder": "program"}

// machine holds the paths that a service needs and a container does not.
type machine struct{ nodeRoot, goDir string }

// rewrite returns a module.json with a service in place of the module's container.
func (m machine) rewrite(name string, text []byte) ([]byte, error) {
	module, err := schema.ParseModule(name+"/module.json", text)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(module.Resources, func(r schema.Resource) bool { return r.ID == containers[name] })
	if i < 0 {
		return nil, fmt.Errorf("module %s has no container %s to run as a service", name, containers[name])
	}
	container := module.Resources[i]
	bundle := module.Artifacts[container.Artifact]
	archive := schema.Resource{ID: ArchiveID, Type: schema.TypeArchive, Artifact: container.Artifact, Path: "/var/lib/mesh/programs/" + name}

	resources := slices.DeleteFunc(module.Resources, func(r schema.Resource) bool {
		return r.Type != schema.TypeDirectory || !slices.Contains(container.After, r.ID)
	})
	resources = append(resources, archive)
	service := m.service(name, container, path.Join(archive.Path, path.Base(bundle.Package)))
	for _, r := range resources {
		service.After = append(service.After, r.ID)
	}

	var document map[string]any
	if err := json.Unmarshal(text, &document); err != nil {
		return nil, err
	}
	delete(document, "capabilities")
	document["artifacts"] = map[string]any{container.Artifact: bundle}
	document["resources"] = append(resources, service)
	return json.MarshalIndent(document, "", "  ")
}

// service returns a service that runs program with the container's arguments, variables and health check.
func (m machine) service(module string, container schema.Resource, program string) schema.Resource {
	service := schema.Resource{
		ID: container.ID, Type: schema.TypeService, Exec: program,
		Env: maps.Clone(container.Env), StopTimeout: container.StopTimeout, Health: container.Health,
	}
	// The host puts its root before an argument that is a path, but not before the paths in the controller's JSON.
	quotedRoot, _ := json.Marshal(m.nodeRoot) // a string always encodes
	openedRoot := strings.TrimSuffix(string(quotedRoot), `"`)
	for _, argument := range container.Command {
		service.Args = append(service.Args, strings.ReplaceAll(argument, `"${secret.`, openedRoot+"${secret."))
	}
	if module == "builder" {
		service.Args = append(service.Args, "--engine=", "--buildkit=", "--toolchain=host") // a flag's last value counts
		service.Env["PATH"] = m.goDir + ":/usr/bin:/bin"
	}
	return service
}
