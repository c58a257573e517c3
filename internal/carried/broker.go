package carried

import (
	"context"
	_ "embed"
	"fmt"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// BrokerReference is the public RabbitMQ image for Debian 12's RabbitMQ version. [Broker] assembles a local
// substitute for it.
const BrokerReference = "docker.io/library/rabbitmq:3.10-management"

//go:embed broker-entrypoint.sh
var brokerEntrypoint string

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
	return cachedImage(cache, "rabbitmq", key+brokerEntrypoint, brokerReference(bin), func(dir string) error {
		t, err := s.brokerImageFiles(ctx)
		if err != nil {
			return err
		}
		return writeImageLayout(dir, t, v1.Config{
			Env: []string{
				"PATH=" + bin + ":/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", "HOME=/var/lib/rabbitmq",
				"RABBITMQ_LOGS=-", "RABBITMQ_MNESIA_BASE=/var/lib/rabbitmq/mnesia",
				"RABBITMQ_ENABLED_PLUGINS_FILE=/etc/rabbitmq/enabled_plugins",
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

func (s System) brokerImageFiles(ctx context.Context) (imageFiles, error) {
	t := s.newMinimalRootFS("rabbitmq")
	var programs []string
	for _, root := range []string{"/usr/lib/erlang", "/usr/lib/rabbitmq", "/usr/lib/locale/C.utf8"} {
		found, err := t.addLocalDir(root, skipNone)
		if err != nil {
			return t, err
		}
		programs = append(programs, found...)
	}
	if err := t.addSharedLibraries(ctx, programs); err != nil {
		return t, err
	}
	for _, name := range []string{"erl", "erlc", "escript", "epmd"} {
		t.addLink("usr/bin/"+name, "../lib/erlang/bin/"+name)
	}
	t.addTextFile("etc/rabbitmq/enabled_plugins", "[rabbitmq_management,rabbitmq_prometheus].\n", 0o644)
	t.addDir("etc/rabbitmq/conf.d", 0o755)
	t.addDir("var/lib/rabbitmq", 0o755)
	t.addDir("var/log/rabbitmq", 0o777)
	t.addTextFile("usr/bin/docker-entrypoint.sh", brokerEntrypoint, 0o755)
	return t, t.addShell(ctx)
}
