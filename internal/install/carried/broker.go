package carried

import (
	"context"
	_ "embed"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// BrokerReference is the public RabbitMQ image for Debian 12's RabbitMQ version. [Broker] assembles a local
// substitute for it.
const BrokerReference = "docker.io/library/rabbitmq:3.10-management"

//go:embed broker-entrypoint.sh
var brokerEntrypoint string

// erlangMemoryOptions make the schedulers share their allocators, which take memory in small pieces and return it at once. The
// tables of processes and ports still have room for more than 10,000 nodes.
const erlangMemoryOptions = "+P 524288 +Q 65536 +MMmcs 0 +Mut false +Musmbcs 64 +Mulmbcs 512 +Musbct 128"

// Broker assembles a RabbitMQ image with the management plugin from Debian's RabbitMQ and Erlang packages.
func (s System) Broker(ctx context.Context, cache string) (Image, error) {
	bin, err := s.brokerBin()
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for RabbitMQ: %w", err)
	}
	key, err := s.packagesKey(ctx)
	if err != nil {
		return Image{}, fmt.Errorf("assemble image for RabbitMQ: %w", err)
	}
	return cachedImage(cache, "rabbitmq", key+brokerEntrypoint+erlangMemoryOptions, brokerReference(bin), func(dir string) error {
		t, err := s.brokerImageFiles(ctx)
		if err != nil {
			return err
		}
		return writeImageLayout(dir, t, v1.Config{
			Env: []string{
				"PATH=" + bin + ":/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", "HOME=/var/lib/rabbitmq",
				"RABBITMQ_LOGS=-", "RABBITMQ_MNESIA_BASE=/var/lib/rabbitmq/mnesia",
				"RABBITMQ_ENABLED_PLUGINS_FILE=/etc/rabbitmq/enabled_plugins",
				"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=" + erlangMemoryOptions, "MALLOC_ARENA_MAX=1",
			},
			Entrypoint: []string{"docker-entrypoint.sh"}, Cmd: []string{"rabbitmq-server"},
			ExposedPorts: map[string]struct{}{"5672/tcp": {}, "5671/tcp": {}, "15672/tcp": {}, "15671/tcp": {}},
		})
	})
}

// brokerReference returns the public image reference for the installed RabbitMQ version. It reads the version
// from bin, a path that ends in rabbitmq_server-VERSION/sbin.
func brokerReference(bin string) string {
	version := strings.TrimPrefix(filepath.Base(filepath.Dir(bin)), "rabbitmq_server-")
	return "docker.io/library/rabbitmq:" + majorMinor(version) + "-management"
}

// unneededBrokerFile matches the sources, and the plugins that form clusters.
var unneededBrokerFile = regexp.MustCompile(`^(include|src|examples|man)$|^(eetcd|rabbitmq_aws|rabbitmq_peer_discovery_\w+|\w+_examples)-\d`)

func (s System) brokerImageFiles(ctx context.Context) (imageFiles, error) {
	t := s.newMinimalRootFS("rabbitmq")
	var programs []string
	for _, root := range []string{"/usr/lib/erlang", "/usr/lib/rabbitmq", "/usr/lib/locale/C.utf8"} {
		found, err := t.addLocalDir(root, unneededBrokerFile.MatchString)
		if err != nil {
			return t, err
		}
		programs = append(programs, found...)
	}
	if err := t.addSharedLibraries(ctx, programs); err != nil {
		return t, err
	}
	if err := t.stripErlangModules(); err != nil {
		return t, err
	}
	for name := range t.entries { // RabbitMQ's commands are one program, which looks at its own name
		if path.Base(path.Dir(name)) == "escript" && path.Base(name) != "rabbitmqctl" {
			t.addLink(name, "rabbitmqctl")
		}
	}
	for _, name := range []string{"erl", "erlc", "escript", "epmd"} {
		t.addLink("usr/bin/"+name, "../lib/erlang/bin/"+name)
	}
	t.addTextFile("etc/rabbitmq/enabled_plugins", "[rabbitmq_management].\n", 0o644)
	t.addDir("etc/rabbitmq/conf.d", 0o755)
	t.addDir("var/lib/rabbitmq", 0o755)
	t.addDir("var/log/rabbitmq", 0o777)
	t.addTextFile("usr/bin/docker-entrypoint.sh", brokerEntrypoint, 0o755)
	return t, t.addShell(ctx)
}
