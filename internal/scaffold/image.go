package scaffold

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/buildrules"
	"github.com/mesh-control/mesh/schema"
)

var (
	fromLine    = regexp.MustCompile(`(?im)^\s*FROM\s`)
	healthcheck = regexp.MustCompile(`(?im)^\s*HEALTHCHECK\s+(--|CMD|\\)`)
	// webServer matches the official images that expose port 80.
	webServer = regexp.MustCompile(`^\s*(docker\.io/)?(library/)?((nginx|httpd|caddy)([:@\s]|$)|php:\S*apache)`)
)

// maxPortRange limits the number of ports in a Dockerfile's EXPOSE range. The generated module does not
// publish larger ranges.
const maxPortRange = 32

// configureImageArtifact sets up the generated module to build an image from the given Dockerfile. The
// module's container publishes the ports that the Dockerfile's final stage exposes.
func (p *project) configureImageArtifact(dockerfile string) error {
	p.From, p.artifact = dockerfile, schema.Artifact{Kind: schema.KindImage, Dockerfile: dockerfile}
	if path.Dir(dockerfile) != "." {
		p.artifact.Context = "."
	}
	text, err := buildrules.ReadFile(filepath.Join(p.dir, path.Dir(dockerfile), cmp.Or(p.files[dockerfile].Target, path.Base(dockerfile))))
	if err != nil {
		return err
	}
	exposed, err := p.builder.ExposedPorts(text)
	if err != nil {
		return err
	}
	stages := fromLine.Split(string(text), -1)
	final := stages[len(stages)-1]
	if len(exposed) == 0 && webServer.MatchString(final) {
		exposed = []string{"80"}
	}
	if len(exposed) == 0 {
		p.addWarning(`%s has no EXPOSE in its final stage, so no port is published; add "ports" if the program listens on one`, dockerfile)
	}
	for _, spec := range exposed {
		p.publishExposedPort(spec)
	}
	first := slices.IndexFunc(p.container.Ports, func(port schema.Port) bool { return port.Protocol == "" })
	if first >= 0 && !healthcheck.MatchString(final) {
		p.container.Health = tcpHealthCheck("${node.address}", p.container.Ports[first].Container)
	}
	return nil
}

// publishExposedPort publishes one argument of EXPOSE, such as "53/udp" or "8000-8002".
func (p *project) publishExposedPort(spec string) {
	numbers, protocol, _ := strings.Cut(strings.TrimSuffix(strings.ToLower(spec), "/tcp"), "/")
	from, to, _ := strings.Cut(numbers[strings.LastIndex(numbers, ":")+1:], "-")
	first, last := parsePortOrZero(from), parsePortOrZero(cmp.Or(to, from))
	if first == 0 || last < first || last-first >= maxPortRange || (protocol != "" && protocol != "udp") {
		p.addWarning(`EXPOSE %s is not published; add the ports that you need to "ports"`, spec)
		return
	}
	for number := first; number <= last; number++ {
		if port := (schema.Port{Container: number, Protocol: protocol}); !slices.Contains(p.container.Ports, port) {
			p.container.Ports = append(p.container.Ports, port)
		}
	}
}

func parsePortOrZero(text string) int {
	number, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return int(number)
}

func tcpHealthCheck(host string, port int) *schema.Health {
	return &schema.Health{TCP: fmt.Sprintf("%s:%d", host, port)}
}

var dockerfileName = regexp.MustCompile(`(^|[/.])(Dockerfile|Containerfile)(\.[\w-]+)?$`)

// warnOfUnusedDockerfiles warns if a project that will be built as a bundle also has Dockerfiles.
func (p *project) warnOfUnusedDockerfiles() {
	found := slices.DeleteFunc(p.fileNames(), func(name string) bool {
		return !dockerfileName.MatchString(name) || path.Ext(name) == ".dockerignore" || auxiliary.MatchString(name)
	})
	if len(found) == 0 {
		return
	}
	// Prefer a server's Dockerfile to one that builds packages or runs tests.
	suggested := found[max(0, slices.IndexFunc(found, p.exposesPort))]
	p.addWarning(`the bundle does not use %s; to build a Dockerfile instead, set the artifact to {"kind": "image", "dockerfile": %q, "context": "."}`,
		strings.Join(found, ", "), suggested)
}

func (p *project) exposesPort(dockerfile string) bool {
	exposed, err := p.builder.ExposedPorts([]byte(p.readFileStart(dockerfile)))
	return err == nil && len(exposed) > 0
}
