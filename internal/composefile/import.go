package composefile

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// Options selects a Compose project.
type Options struct {
	Name       string   // of the module
	Files      []string // merged in order; relative paths in them start at the first one's directory
	Profiles   []string // to enable; by default COMPOSE_PROFILES in .env
	NoOverride bool     // do not merge compose.override.yaml into a single file
}

// Result is an imported project. Nothing has been written yet.
type Result struct {
	Module *schema.Module
	// Dir is the directory in which module.json belongs: the Compose file's, or the
	// nearest parent that contains every build context and mounted project file.
	Dir string
	// Files are inline Dockerfiles to write into Dir, by name.
	Files map[string]string
	Notes []Note
}

// Note is a warning about a key that was not imported, behaves differently or needs an action.
type Note struct {
	Where   string `json:"where"` // path in the file, such as services.web.pid
	Message string `json:"message"`
}

// Import converts a Compose project into a module.
func Import(ctx context.Context, options Options) (*Result, error) {
	p, err := load(ctx, options)
	if err != nil {
		return nil, err
	}
	c := &converter{project: p, generated: map[string]string{}, module: &schema.Module{
		Name: options.Name, Description: "From " + filepath.Base(options.Files[0]),
		Artifacts: map[string]schema.Artifact{}, OwnSecrets: map[string]schema.OwnSecret{},
	}}
	c.selectServices()
	c.root = c.moduleRoot()
	c.findPersistentDirectories(ctx)
	for _, s := range c.services {
		c.importService(ctx, s)
	}
	c.noteDefaultRestart()
	c.noteMissingHealthChecks()
	c.notePrivateValues()
	if len(c.failures) > 0 {
		return nil, fmt.Errorf("cannot import %s:\n%s", options.Files[0], strings.Join(c.failures, "\n"))
	}
	dir := c.reportRoot(filepath.Dir(options.Files[0]))
	return &Result{Module: c.module, Dir: dir, Files: c.generated, Notes: c.notes}, nil
}

// converter holds the module under construction.
type converter struct {
	*project
	services   []types.ServiceConfig // those that `docker compose up` starts, sorted by name
	root       string                // the module's directory
	module     *schema.Module
	generated  map[string]string // Result.Files
	persistent []string          // see findPersistentDirectories

	ids, secretNames, volumeNames, networkNames names
}

// report collects warnings and the reasons for which the import fails, each once.
type report struct {
	notes    []Note
	failures []string
}

func (r *report) note(where, format string, args ...any) {
	if note := (Note{where, fmt.Sprintf(format, args...)}); !slices.Contains(r.notes, note) {
		r.notes = append(r.notes, note)
	}
}

func (r *report) fail(where, format string, args ...any) {
	r.failures = appendNew(r.failures, where+": "+fmt.Sprintf(format, args...))
}

func (c *converter) selectServices() {
	for name, s := range sorted(c.DisabledServices) {
		c.note("services."+name+".profiles", "service not imported, as `docker compose up` does not start it; to import it, pass --profile %s", s.Profiles[0])
	}
	for name, s := range sorted(c.Services) {
		if s.GetScale() == 0 {
			c.note("services."+name, "service not imported: its scale or deploy.replicas is 0")
			continue
		}
		c.services = append(c.services, s)
		if slug(name) == name { // an id is also a host name, so it must not go to another service
			c.serviceID(name)
		}
	}
	for name := range sorted(c.Jobs) {
		c.fail("jobs."+name, "jobs are not supported; declare it as a service, or remove it")
	}
	if len(c.services) == 0 {
		c.fail("services", "no service is enabled; if the file uses profiles, pass --profile NAME")
	}
}

// addResource adds a resource unless the module already has its id.
func (c *converter) addResource(r schema.Resource) {
	if !slices.ContainsFunc(c.module.Resources, func(other schema.Resource) bool { return other.ID == r.ID }) {
		c.module.Resources = append(c.module.Resources, r)
	}
}
