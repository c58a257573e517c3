package composefile

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// Options selects a Compose project.
type Options struct {
	Name       string   // name of the module to create
	Files      []string // Compose files, merged in order; their relative paths resolve against the first file's directory
	Profiles   []string // Compose profiles to enable; the default is COMPOSE_PROFILES in .env
	NoOverride bool     // ignore compose.override.yaml and COMPOSE_FILE, which otherwise add files if Files has one entry
	Plain      []string // variables whose values are not secret, and so are written to the module
	Routes     bool     // give web ports a route instead of a host port, and keep database ports private
}

// Result is a Compose project converted to a module. The caller writes it to disk.
type Result struct {
	Module *schema.Module
	// Dir is the directory in which to write module.json. It is normally the Compose file's directory. If
	// build contexts or mounted project files are outside it, Dir is the nearest parent that contains them
	// all.
	Dir string
	// Files holds the Dockerfiles that the Compose file defines inline, keyed by file name. The caller writes
	// them into Dir.
	Files map[string]string
	Notes []Note
}

// Note is a warning about a Compose key that was not imported, behaves differently in Mesh, or needs action
// from the user.
type Note struct {
	Where    string `json:"where"` // path in the file, such as services.web.pid
	Message  string `json:"message"`
	Decision bool   `json:"-"` // the user may have to act on it
}

// Import converts a Compose project into a module.
func Import(ctx context.Context, options Options) (*Result, error) {
	placeholders := newSecretPlaceholders()
	result, err := convertProject(ctx, options, placeholders)
	if ctx.Err() != nil { // an interrupted git command looks like a file that git does not know
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, placeholders.explain(err, options)
	}
	for i, note := range result.Notes {
		result.Notes[i] = Note{placeholders.showNames(note.Where), placeholders.showNames(note.Message), note.Decision}
	}
	return result, nil
}

func convertProject(ctx context.Context, options Options, placeholders *secretPlaceholders) (*Result, error) {
	p, err := loadLocalProject(ctx, options, placeholders)
	if err != nil {
		return nil, err
	}
	c := newConverter(p)
	c.module.Description = "From " + filepath.Base(options.Files[0])
	c.root = c.moduleRoot()
	if options.Routes {
		c.collectDeclaredRoutes()
		c.newRouteGuesser().guessRoutes()
		c.reportGuards()
	}
	c.collectPersistentDirectories(ctx)
	for _, s := range c.services {
		c.convertServiceToContainers(ctx, s)
	}
	c.movePrimaryFirst(c.choosePrimary())
	c.warnOfMissingRestartPolicies()
	c.warnOfMissingHealthChecks()
	c.refuseRemainingPlaceholders()
	if len(c.failures) > 0 {
		return nil, fmt.Errorf("cannot import Compose file %s:\n%s", options.Files[0], strings.Join(c.failures, "\n"))
	}
	dir := c.chooseModuleDir(filepath.Dir(options.Files[0]))
	return &Result{Module: c.module, Dir: dir, Files: c.generated, Notes: c.notes}, nil
}

// converter builds a Mesh module from a Docker Compose project.
type converter struct {
	*project
	services   []types.ServiceConfig // the services that `docker compose up` starts, sorted by name
	root       string                // the module's directory
	module     *schema.Module
	generated  map[string]string     // content of the inline Dockerfiles, by file name
	persistent []string              // mounted project directories that become persistent directories on the node
	mounts     map[[2]string][]mount // results of serviceMounts, by service name and container ID
	usedPorts  map[int]bool          // ports of the node that the project publishes, or that the import chose
	// routes holds the routes of each service. It is nil if all ports are published as written.
	routes  map[string][]schema.Route
	primary string // the service that gets the module's own host name; empty to choose one
	size    int    // of the resources, as JSON

	withheld withheldServices
	images   map[string][]string // results of imageNames, by service

	updatePolicy schema.UpdatePolicy // of the services without their own

	ids, secretNames, volumeNames, networkNames nameAllocator
}

func newConverter(p *project) *converter {
	c := &converter{project: p, generated: map[string]string{}, mounts: map[[2]string][]mount{}, usedPorts: map[int]bool{}, module: &schema.Module{
		Name: p.Name, Artifacts: map[string]schema.Artifact{}, OwnSecrets: map[string]schema.OwnSecret{},
	}}
	c.withheld = withheldServices{}
	c.images = map[string][]string{}
	c.collectEnabledServices()
	return c
}

// howToEnable returns the remedy that enables a Compose profile.
func (p *project) howToEnable(profile string) string {
	if p.source != nil {
		return `set "COMPOSE_PROFILES": "` + profile + `" in compose.variables of module.json, or in .env before the first launch`
	}
	return "pass --profile " + profile
}

// diagnostics collects an import's warnings and errors, without duplicates.
type diagnostics struct {
	notes    []Note
	failures []string
}

func (r *diagnostics) addWarning(keyPath, format string, args ...any) {
	if note := (Note{Where: keyPath, Message: fmt.Sprintf(format, args...)}); !slices.Contains(r.notes, note) {
		r.notes = append(r.notes, note)
	}
}

func (r *diagnostics) addError(keyPath, format string, args ...any) {
	r.failures = appendUnique(r.failures, keyPath+": "+fmt.Sprintf(format, args...))
}

func (c *converter) collectEnabledServices() {
	for name, s := range sortedByKey(c.DisabledServices) {
		c.addWarning("services."+name+".profiles", "service not imported, as `docker compose up` does not start it; to import it, %s", c.howToEnable(s.Profiles[0]))
	}
	for name, s := range sortedByKey(c.Services) {
		if s.GetScale() == 0 {
			c.addWarning("services."+name, "service not imported: its scale or deploy.replicas is 0")
			continue
		}
		c.services = append(c.services, s)
		for _, port := range s.Ports {
			if published, err := strconv.Atoi(port.Published); err == nil && published != 0 {
				c.usedPorts[published] = true
			}
		}
		if slugify(name) == name { // already a valid resource ID; claim it before another service can, to preserve the DNS name
			c.serviceResourceID(name)
		}
	}
	for name := range sortedByKey(c.Jobs) {
		c.addError("jobs."+name, "jobs are not supported; declare it as a service, or remove it")
	}
	if len(c.services) == 0 {
		c.addError("services", "no service is enabled; if the file uses profiles, %s", c.howToEnable("NAME"))
	}
}

// addResource adds a resource unless the module already has its id.
func (c *converter) addResource(r schema.Resource) {
	if !slices.ContainsFunc(c.module.Resources, func(other schema.Resource) bool { return other.ID == r.ID }) {
		text, _ := json.Marshal(r)
		c.module.Resources, c.size = append(c.module.Resources, r), c.size+len(text)
	}
}
