package convert

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"regexp"
	"syscall"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/programs/provider"
)

// Plan names a module and the two versions of its server, such as 15 and 17.
type Plan struct {
	Module string `json:"module"`
	From   string `json:"from"`
	To     string `json:"to"`
}

// server describes the container of one module.
type server struct {
	data        string
	versionFile string         // in data
	programs    *regexp.Regexp // matches the paths of the programs that must fit the data
	// convert fills an empty directory with the data in the new format.
	convert func(c converter, ctx context.Context, dir string) error
	// prepareRevert checks and updates the retained directory before it is used again.
	prepareRevert func(c converter, ctx context.Context, dir string) error
}

var servers = map[string]server{
	"postgres": {
		data: "/var/lib/postgresql/data", versionFile: "PG_VERSION", programs: regexp.MustCompile(`^/usr/lib/postgresql/\d+/bin/.`),
		convert: converter.convertPostgres, prepareRevert: converter.preparePostgresRevert,
	},
	"mesh-mysql": {
		data: "/var/lib/mesh/mesh-mysql/data", versionFile: provider.VersionFile, programs: regexp.MustCompile(`^/usr/s?bin/mariadb(d|-dump)?$`),
		convert: converter.convertMariaDB, prepareRevert: converter.compareProviderDatabases,
	},
	"mesh-redis": {
		data: "/var/lib/mesh/mesh-redis/data", versionFile: provider.VersionFile, programs: regexp.MustCompile(`^/usr/bin/redis-`),
		convert: converter.convertRedis, prepareRevert: converter.compareProviderDatabases,
	},
}

// Supports reports whether this package can convert a module's data.
func Supports(module string) bool { return servers[module].convert != nil }

// StatusCommand prints the [Status] in a container of a transition image.
func StatusCommand() []string { return []string{provider.ConvertProgram, "status"} }

// RequestCommand asks a container of a transition image to change to a version. That ends the container, and may end the command too.
func RequestCommand(id, version string) []string {
	return []string{provider.ConvertProgram, "request", id, version}
}

// CheckOldDataCommand succeeds in any of the module's images if the data of p.From is retained.
func (p Plan) CheckOldDataCommand() []string {
	s := servers[p.Module]
	return []string{"test", "-f", path.Join(s.data, workDirectory, p.From, s.versionFile)}
}

// DeleteOldDataCommand deletes all retained data. It starts with the version files, so that a revert never uses a remainder.
func (p Plan) DeleteOldDataCommand() []string {
	const script = `if [ -e "$2" ]; then echo "the server still runs the transition image" >&2; exit 1; fi; rm -f "$0"/*/"$1"; sync; rm -rf "$0"`
	s := servers[p.Module]
	return []string{"sh", "-ec", script, path.Join(s.data, workDirectory), s.versionFile, provider.ConvertProgram}
}

// Main runs one of the transition image's commands: "status", "request ID VERSION" or "resume [PROGRAM ARGUMENT…]".
func Main(ctx context.Context, args []string, out io.Writer) error {
	c := converter{out: out}
	if err := files.ReadJSON(planFile, &c.Plan); err != nil {
		return fmt.Errorf("this command runs only in the containers of mesh-genesis upgrade-servers: %w", err)
	}
	switch c.server = servers[c.Module]; {
	case len(args) == 1 && args[0] == "status":
		status, err := c.status()
		if err != nil {
			return err
		}
		return json.NewEncoder(out).Encode(status)
	case len(args) == 3 && args[0] == "request":
		c.out = io.Discard // a broken stream must not end this process before the signal
		if err := c.request(args[1], args[2]); err != nil {
			return err
		}
		return syscall.Kill(1, syscall.SIGINT) // the engine starts the container again
	case len(args) > 0 && args[0] == "resume":
		if err := c.resume(ctx); err != nil {
			return err
		}
		return replaceProcess(args[1:])
	}
	return errors.New("usage: status | request ID VERSION | resume [PROGRAM ARGUMENT…]")
}

func replaceProcess(command []string) error {
	if len(command) == 0 {
		return nil
	}
	program, err := exec.LookPath(command[0])
	if err != nil {
		return err
	}
	return syscall.Exec(program, command, os.Environ())
}
