package scaffold

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

const defaultPort = 8080

var (
	commandPort = regexp.MustCompile(`(?:--port[= ]|\s-[pl] |\bPORT=|(?:\d|localhost|\]|\s|=):|http\.server )(\d{2,5})\b`)
	// readsPort matches code that reads the PORT environment variable, and commands such as gunicorn that
	// read it implicitly.
	readsPort    = regexp.MustCompile(`["']PORT["']|env\.PORT\b|\$\{?PORT\b|\bPORT\b.*\} *= *process\.env|\bgunicorn\b|\b(next|nuxt|react-scripts) start\b`)
	portFallback = regexp.MustCompile(`\bPORT\b[^\n\d]{1,40}(\d{2,5})\b`)
	sourcePorts  = []*regexp.Regexp{
		regexp.MustCompile(`(?i)\b(?:listen\w*|bind|run|start|\w*server?)\([(\[{ ]*(?:"tcp", *)?(?:["'][\w.]*["'], *|["'][\w.]*:|port[:=] *)?(\d{2,5})["',)\s]`),
		regexp.MustCompile(`"(?:0\.0\.0\.0|\[::\])?:(\d{2,5})"`),
		regexp.MustCompile(`(?:\.run\(.*\bport=|\[0, 0, 0, 0\], |(?m:^\s*)(?:const |let |var )?(?i:port)(?:: \w+)? *:?= *["']?)(\d{2,5})\b`),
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

// publishDetectedPort looks for the program's listening port in its start command and source code, and
// publishes that port in the generated module.
//
// If no port is found, it publishes the default port without a health check. The default may be wrong, and a
// failing check would make the host roll back a working program.
func (p *project) publishDetectedPort(command, source string) {
	port := firstMatchingPort(command, commandPort)
	fromCommand := port != 0 || readsPort.MatchString(command)
	switch {
	case port != 0:
	case fromCommand || readsPort.MatchString(source):
		port = cmp.Or(firstMatchingPort(command+"\n"+source, portFallback), defaultPort)
		p.container.Env = map[string]string{"PORT": strconv.Itoa(port)}
	default:
		port = firstMatchingPort(withoutBacklogs(source), sourcePorts...)
	}
	switch {
	case port == 0:
		p.container.Env = map[string]string{"PORT": strconv.Itoa(defaultPort)}
		p.container.Ports = []schema.Port{{Container: defaultPort}}
		p.addWarning(`found no listening port in the source, so %d is assumed and not checked; correct or remove "ports"`, defaultPort)
	case !fromCommand && (loopback.MatchString(source) || usesFastifyDefaultHost(source)):
		p.container.Networks, p.container.Health = []string{"host"}, tcpHealthCheck("127.0.0.1", port)
		p.addWarning(`the program listens on loopback, which a published port cannot reach, so it shares the node's network and answers on 127.0.0.1:%d there; `+
			`to serve other machines, listen on 0.0.0.0 and replace "networks" with "ports"`, port)
	default:
		p.container.Ports, p.container.Health = []schema.Port{{Container: port}}, tcpHealthCheck("${node.address}", port)
	}
}
