package scaffold

import (
	"cmp"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/schema"
)

var (
	// webServer matches the official images that expose port 80.
	webServer = regexp.MustCompile(`^\s*(docker\.io/)?(library/)?((nginx|httpd|caddy)([:@\s]|$)|php:\S*apache)`)

	proxyServer  = regexp.MustCompile(`\b(nginx|caddy|supervisord)\b`)
	rootUser     = regexp.MustCompile(`^(|root|0)(:|$)`)
	buildCommand = regexp.MustCompile(`\b(go (build|install)|cargo|npm|pnpm|yarn|pip3?|uv|poetry|make)\b`)
	copiesOutput = regexp.MustCompile(`(?im)^\s*COPY +(--chown=\S+ +)?(\./)?(dist|\.output|\.next)[/ ]`)
	// deployedDockerfile matches the names under which a project keeps the Dockerfile of its own server.
	deployedDockerfile = regexp.MustCompile(`^((docker|deploy|deployment|build)/)?(Dockerfile|Containerfile)(\.prod(uction)?)?$`)
)

// maxPortRange limits the number of ports in a Dockerfile's EXPOSE range. The generated module does not
// publish larger ranges.
const maxPortRange = 32

// configureImageArtifact sets up the generated module to build an image from the given Dockerfile.
func (p *project) configureImageArtifact(dockerfile string) error {
	text, err := buildrules.ReadFile(filepath.Join(p.dir, path.Dir(dockerfile), cmp.Or(p.files[dockerfile].Target, path.Base(dockerfile))))
	if err != nil {
		return err
	}
	p.ownImage = true
	if err := p.prepareFramework(); err != nil {
		return err
	}
	return p.configureImageFromText(dockerfile, text)
}

func (p *project) configureImageFromText(dockerfile string, text []byte) error {
	p.From, p.artifact = dockerfile, schema.Artifact{Kind: schema.KindImage, Dockerfile: dockerfile}
	if path.Dir(dockerfile) != "." {
		p.artifact.Context = "."
	}
	exposed, err := p.builder.ExposedPorts(text)
	if err != nil {
		return err
	}
	storage, err := p.builder.Storage(text)
	if err != nil {
		return err
	}
	parsed, err := format.ParseDockerfile(string(text))
	if err != nil {
		return err
	}
	p.image = parsed.Image()
	final := p.image.Base + "\n" + strings.Join(p.image.Instructions, "\n") + "\n"
	p.finalStage = final
	p.workingDir = storage.WorkingDir
	p.imageUser = storage.User
	var source string
	if webServer.MatchString(final) { // the project's source does not run in the image, or is not what listens
		if len(exposed) == 0 {
			exposed = []string{"80"}
		}
	} else {
		_, language := p.detectLanguage()
		source = p.concatenateSourceFiles(language)
	}
	p.exposeImagePorts(exposed, final, source)
	if p.ownImage && p.framework.prepareImage != nil {
		p.framework.prepareImage(p, storage)
	}
	p.mountImageVolumes(storage)
	return nil
}

// exposeImagePorts uses the ports of EXPOSE, or else the one that the start command or the source names.
func (p *project) exposeImagePorts(exposed []string, finalStage, source string) {
	l := listener{protocol: detectProtocol(finalStage + source)}
	for _, spec := range exposed {
		l.ports = p.appendExposedPorts(l.ports, spec)
	}
	command := p.image.StartCommand()
	p.startCommand = command
	if p.framework.port != 0 {
		l.protocol = httpProtocol
	}
	imagePort := p.image.Env["PORT"]
	switch web := cmp.Or(p.options.Port, l.webPort()); {
	case len(exposed) == 0:
		if strings.HasSuffix(command, " start") {
			command += " " + p.readNodePackage().script("start")
		}
		if imagePort != "" {
			command += " PORT=" + imagePort
		}
		if l = p.detectServer(command, source); l.guessed {
			l, p.container.Env = listener{}, nil
			p.addDecision(`%s has no EXPOSE in its final stage, and the source names no port; if the program listens on one, name it with %s`,
				p.From, p.options.portLabel())
		}
	case proxyServer.MatchString(finalStage): // PORT would be that of the program behind the proxy
	case p.options.Port != 0 || (web != 0 && imagePort == "" && (p.framework.start != "" || readsPort.MatchString(command+"\n"+source))):
		p.setPortVariable(web)
	}
	if p.options.Routes && len(exposed) > 0 {
		l.loopback = !commandPort.MatchString(command) && loopback.MatchString(source)
	}
	l.checked = p.image.HasHealthcheck
	if len(l.ports) > 0 || p.options.Port != 0 {
		p.expose(l)
	}
}

// appendExposedPorts adds one argument of EXPOSE, such as "53/udp" or "8000-8002".
func (p *project) appendExposedPorts(ports []schema.Port, spec string) []schema.Port {
	numbers, protocol, _ := strings.Cut(strings.TrimSuffix(strings.ToLower(spec), "/tcp"), "/")
	from, to, _ := strings.Cut(numbers[strings.LastIndex(numbers, ":")+1:], "-")
	first, last := parsePortOrZero(from), parsePortOrZero(cmp.Or(to, from))
	if first == 0 || last < first || last-first >= maxPortRange || (protocol != "" && protocol != "udp") {
		p.addWarning(`EXPOSE %s is not published; add the ports that you need to "ports"`, spec)
		return ports
	}
	for number := first; number <= last; number++ {
		if port := (schema.Port{Container: number, Protocol: protocol}); !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	return ports
}

func parsePortOrZero(text string) int {
	number, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return int(number)
}

var dockerfileName = regexp.MustCompile(`(^|[/.])(Dockerfile|Containerfile)(\.[\w-]+)?$`)

func (t fileTree) dockerfiles() []string {
	return slices.DeleteFunc(t.fileNames(), func(name string) bool {
		return !dockerfileName.MatchString(name) || path.Ext(name) == ".dockerignore" || auxiliary.MatchString(name)
	})
}

// configureRootDockerfile builds the Dockerfile, unless it only packages a program that was built elsewhere.
func (p *project) configureRootDockerfile(name string) error {
	if err := p.configureImageArtifact(name); err != nil {
		return err
	}
	if text := p.readFileStart(name); buildCommand.MatchString(text) && !copiesOutput.MatchString(text) {
		return nil
	}
	problem, err := p.check()
	if problem.NeedsCopy && p.adoptIfBuilds((*project).configureBundleOrSite) {
		p.addWarning("%s copies files that are not in the repository, so the project is built from %s instead", name, p.From)
	}
	return err
}

// configureOnlyDockerfile builds a Dockerfile with another name if it is the only one, runs a server and can be built.
func (p *project) configureOnlyDockerfile() bool {
	found := p.dockerfiles()
	return len(found) == 1 && deployedDockerfile.MatchString(found[0]) && newAlternatives(p).exposesPort(found[0]) &&
		p.adoptIfBuilds(func(other *project) error { return other.configureImageArtifact(found[0]) })
}

func (t fileTree) readDockerfile(name string) format.Dockerfile {
	parsed, _ := format.ParseDockerfile(t.readFileStart(name)) // an invalid file is reported if it is built
	return parsed
}
