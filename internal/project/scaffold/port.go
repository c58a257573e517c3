package scaffold

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

const defaultPort = 8080

var (
	commandPort = regexp.MustCompile(`(?:--port[= ]|\s-[pl] |\bPORT=|(?:\d|localhost|\]|\s|=):|http\.server )(\d{2,5})\b`)
	// readsPort matches code that reads the PORT environment variable, and commands such as gunicorn that
	// read it implicitly.
	readsPort    = regexp.MustCompile(`["']PORT["']|env\.PORT\b|\$\{?PORT\b|\bPORT\b.*\} *= *process\.env|\bgunicorn\b|\breact-scripts start\b`)
	portFallback = regexp.MustCompile(`\bPORT\b[^\n\d]{1,40}(\d{2,5})\b`)
	sourcePorts  = []*regexp.Regexp{
		regexp.MustCompile(`(?i)\b(?:listen\w*|bind|run|start|\w*server?)\([(\[{ ]*(?:"tcp", *)?(?:["'][\w.]*["'], *|["'][\w.]*:|port[:=] *)?(\d{2,5})["',)\s]`),
		regexp.MustCompile(`"(?:0\.0\.0\.0|\[::\])?:(\d{2,5})"`),
		regexp.MustCompile(`(?:\.run\(.*\bport=|\[0, 0, 0, 0\], |(?m:^\s*)(?:const |let |var )?(?i:port)(?:: \w+)? *:?= *["']?)(\d{2,5})\b`),
		regexp.MustCompile(`["'](?:--)?port["'], *(?:["']\w["'], *)?(?:type=int, *)?(?:default=)?["']?(\d{2,5})\b`), // the default of a flag
	}
	loopback = regexp.MustCompile(`(?i)\b(?:listen\w*|bind|run|\w*server)\((?:\(|[^()\n]*, *)?(?:host[:=] *)?["'](?:127\.0\.0\.1|localhost)[:"']`)
)

var (
	bindCall      = regexp.MustCompile(`(\w+)\.bind\(`)
	numericListen = regexp.MustCompile(`\w+\.listen\(\d+\)`)
	fastifyImport = regexp.MustCompile(`["']fastify["']`)
	listenOptions = regexp.MustCompile(`\.listen\(\s*\{[^{}]*\}`)
)

// withoutBacklogs removes calls such as socket.listen(1024) on a socket that the code binds. Their argument is a
// queue length, not a port.
func withoutBacklogs(source string) string {
	bound := map[string]bool{}
	for _, match := range bindCall.FindAllStringSubmatch(source, -1) {
		bound[match[1]] = true
	}
	return numericListen.ReplaceAllStringFunc(source, func(call string) string {
		if receiver, _, _ := strings.Cut(call, "."); bound[receiver] {
			return ""
		}
		return call
	})
}

// usesFastifyDefaultHost reports whether the program's only listen call is Fastify's and has no host, which
// means localhost.
func usesFastifyDefaultHost(source string) bool {
	options := listenOptions.FindString(source)
	return options != "" && strings.Count(source, ".listen(") == 1 && fastifyImport.MatchString(source) &&
		!strings.Contains(options, "host") && !strings.Contains(options, "...")
}

func firstMatchingPort(text string, patterns ...*regexp.Regexp) int {
	for _, pattern := range patterns {
		if m := pattern.FindStringSubmatch(text); m != nil {
			return parsePortOrZero(m[1])
		}
	}
	return 0
}

// detectServer is like detectListener, but ignores the source if the project's framework opens the port.
func (p *project) detectServer(command, source string) listener {
	if p.framework.port == 0 {
		return p.detectListener(command, source)
	}
	if hasOwnServer := p.framework.library || p.hasFile(firstGroup(watchedFile, command)); !hasOwnServer {
		source = ""
	}
	l := p.detectListener(command, source)
	l.protocol = httpProtocol
	return l
}

// detectListener looks for the program's listening port in its start command and source code. If it finds none, it
// assumes the default port. It sets PORT unless the port is fixed.
func (p *project) detectListener(command, source string) listener {
	port := firstMatchingPort(command, commandPort)
	given := parsePortOrZero(p.options.Variables["PORT"]) // a developer's, which yields to any that is declared
	fromCommand := port != 0 || readsPort.MatchString(command)
	l := listener{protocol: detectProtocol(command + "\n" + source)}
	l.loopback = !fromCommand && (loopback.MatchString(source) || usesFastifyDefaultHost(source))
	switch {
	case p.options.Port != 0:
		port = p.options.Port
		p.setPortVariable(port)
	case port != 0:
	case fromCommand || readsPort.MatchString(source):
		port = cmp.Or(given, firstMatchingPort(command+"\n"+source, portFallback), p.framework.port, defaultPort)
		p.setPortVariable(port)
	default:
		port = firstMatchingPort(withoutBacklogs(source), sourcePorts...)
	}
	if port == 0 {
		port, l.guessed, l.loopback = cmp.Or(given, p.framework.port, defaultPort), given+p.framework.port == 0, false
		p.setPortVariable(port)
	}
	l.ports = []schema.Port{{Container: port}}
	return l
}
