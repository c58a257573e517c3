package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// The mesh has a port range of its own, so that it can run beside the mesh of `make run`, the meshes of other
// packages' tests, and a PostgreSQL on the usual port.
const (
	firstPort    = 7600
	postgresPort = firstPort + 32
	httpsPort    = firstPort + 43
	httpPort     = firstPort + 80
)

// setPostgresPort makes the postgres module in a checkout publish postgresPort. A provision's port cannot be a setting.
func setPostgresPort(checkout string) error {
	file := filepath.Join(checkout, "modules/postgres/module.json")
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	port := strconv.Itoa(postgresPort)
	outsideContainer := strings.NewReplacer(`"container": 5432`, `"container": 5432, "host": `+port, ".s.PGSQL.5432", ".s.PGSQL.5432", "5432", port)
	return os.WriteFile(file, []byte(outsideContainer.Replace(string(text))), 0o644)
}

// commitPostgresPort applies setPostgresPort to the installed mesh's own source, and builds the result.
func commitPostgresPort(ctx context.Context) error {
	run := func(script string) error {
		cmd := exec.CommandContext(ctx, "sh", "-ec", script, "sh", shared.repositories)
		cmd.Dir, cmd.Env = shared.dir, commandEnvironment()
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w\n%s", script, err, out)
		}
		return nil
	}
	if err := run(`git clone -q "$1/mesh.git" own-source`); err != nil {
		return err
	}
	if err := setPostgresPort(filepath.Join(shared.dir, "own-source")); err != nil {
		return err
	}
	return run(`git -C own-source commit -qam "Use another port"; git -C own-source push -q; rm -r own-source; mesh build postgres`)
}
