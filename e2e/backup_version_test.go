package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// keeperModule refuses data that was written with other keys, as many applications do.
const keeperModule = `{"name": "keeper", "requires": [{"name": "postgresql"}], "own-secrets": {"own": {}, "shared": {"shared": true}},
  "artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}},
  "resources": [
    {"id": "migrate", "type": "job", "when": "release", "artifact": "app", "command": ["sh", "-c", "true"]},
    {"id": "app", "type": "container", "artifact": "app", "stop-signal": "SIGKILL", "mounts": [{"volume": "store", "target": "/data"}],
      "routes": [{"port": 8080}], "command": ["sh", "/start"],
      "env": {"OWN": "${secret.own}", "SHARED": "${secret.shared}", "DATABASE_URL": "${provision.postgresql.url}"}}]}`

const keeperStart = `[ -e /data/key ] || echo "$OWN $SHARED" >/data/key
[ "$(cat /data/key)" = "$OWN $SHARED" ] && exec httpd -f -p 8080 -h /data
`

// keeper is an application that is launched from a directory.
type keeper struct {
	testMesh
	dir, key, target string
}

// shell runs a script in the application's directory, and returns both of its outputs.
func (k keeper) shell(format string, args ...any) string {
	k.t.Helper()
	script := fmt.Sprintf(format, args...)
	out := k.mustRun("sh", "-ec", "exec 2>&1; cd "+k.dir+"; "+script)
	k.t.Logf("$ %s\n%s", script, out)
	return out
}

func (k keeper) sql(statement string) string {
	return k.mustRun("psql", databaseUser{k.testMesh, "keeper"}.variable("DATABASE_URL"), "-Atc", statement)
}

func (k keeper) write(note string) {
	k.shell("mesh exec keeper/app -- sh -c 'echo %s >/data/note'", note)
	k.sql("DROP TABLE IF EXISTS notes; CREATE TABLE notes AS SELECT '" + note + "' AS note")
}

func (k keeper) want(version, colour, note string) {
	k.t.Helper()
	got := k.shell(`mesh exec keeper/app -- sh -c 'echo $(cat /version) $COLOUR $(cat /data/note)'`) + " " + k.sql("TABLE notes")
	if want := strings.Join([]string{version, colour, note, note}, " "); got != want {
		k.t.Fatalf("version, config, file and row = %q, want %q", got, want)
	}
}

func (k keeper) wantOutput(command, want string) {
	k.t.Helper()
	if out := k.shell("%s", command); !strings.Contains(out, want) {
		k.t.Errorf("%s printed %q, want %q", command, out, want)
	}
}

// undoOf runs a command, and returns the one that it prints to undo it.
func (k keeper) undoOf(command string) string {
	k.t.Helper()
	found := regexp.MustCompile(`mesh backup restore keeper \w+( --with-version)?`).FindAllString(k.shell("%s", command), -1)
	if len(found) == 0 {
		k.t.Fatalf("%s printed no command that undoes it", command)
	}
	return found[len(found)-1] + " -y"
}

func (k keeper) backUp() *api.BackupVersion {
	k.shell("mesh backup run keeper")
	var listed api.DataBackups
	k.runMeshJSON(&listed, "backup", "ls", "keeper")
	return listed.Versions[listed.Backups[0].ID]
}

func launchKeeper(t *testing.T) keeper {
	k := keeper{testMesh: meshWithIngress(t), dir: t.TempDir(), key: filepath.Join(t.TempDir(), "key"), target: t.TempDir()}
	for name, content := range map[string]string{
		"module.json": keeperModule, "start": keeperStart, "version": "one", "Dockerfile": "FROM local.mesh/busybox:1\nCOPY start version /\n",
	} {
		if err := os.WriteFile(filepath.Join(k.dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	k.shell("mesh launch -y; mesh domain add keeper keeper.example.org; mesh config set keeper COLOUR=red --deploy -y")
	return k
}

func TestLongBackupRestoresTheVersionWithTheData(t *testing.T) {
	k := launchKeeper(t)
	unpin := "rm -f " + nodePath("/state/recovery-key.pub") // other tests have other recovery keys
	defer k.shell("%s; mesh rm keeper --delete-data --no-backup --confirm keeper || true; mesh backup target --remove -y", unpin)
	const remove = "mesh rm keeper --delete-data --confirm keeper"

	t.Log("undo a removal, without a target")
	k.write("monday")
	k.shell("echo a-long-password | mesh route protect keeper --user reader --deploy -y")
	exported := k.mustRun("mesh", "export")
	undo := k.undoOf(remove)
	k.shell("mesh registry retain --grace 0 -y; %s", undo)
	k.want("one", "red", "monday")
	k.wantOutput("mesh domain ls", "keeper.example.org")
	k.wantOutput("mesh route ls -o json", "reader")
	k.waitFor("the export is as before the removal", func() bool { return k.mustRun("mesh", "export") == exported })

	t.Log("back up twice, which stores the images and the source once")
	k.shell("%s; mesh backup key --replace 2>/dev/null >%s; mesh backup target %s --key-file %[2]s", unpin, k.key, k.target)
	k.backUp()
	version := k.backUp()
	k.wantOutput(fmt.Sprintf(`mesh backup password keeper --key-file %s | restic -r %s/modules/keeper snapshots --json |
  grep -Eo '/(images|source)-' | sort | tr -d '\n' | sed 's/.*/<&>/'`, k.key, k.target), "</images-/source->")

	t.Log("return to the backup's version, and undo that")
	k.shell("echo two >version; mesh config set keeper COLOUR=blue; mesh deploy -y")
	k.write("tuesday")
	undo = k.undoOf("mesh backup restore keeper --with-version -y")
	k.want("one", "red", "monday")
	k.wantOutput("mesh status keeper", version.Commit[:7])
	k.shell("mesh history keeper; mesh config set keeper COLOUR=green --deploy -y")
	k.want("one", "green", "monday")
	k.shell("%s", undo)
	k.want("two", "blue", "tuesday")

	t.Log("recreate it from the target alone")
	k.shell("%s --no-backup; mesh backup target --remove -y; mesh backup erase keeper -y; mesh registry retain --grace 0 -y", remove)
	k.shell("mesh backup target %s --key-file %s", k.target, k.key)
	k.wantOutput("mesh backup restore keeper -y", "download the version")
	k.want("one", "red", "monday")
	if k.shell("mesh repo refresh; mesh status keeper"); slices.Contains(k.modulesBehind(), "keeper") {
		t.Error("the restored module is behind, want its source to match its build")
	}
	k.shell("mesh build keeper --no-cache; echo three >version; mesh deploy -y")
	k.want("three", "red", "monday")

	t.Log("take the node's secret to another node")
	k.joinNodeWithEngine("e7")
	defer k.shell("%s --no-backup; mesh node forget e7 -y; mesh push --behind -y", remove)
	k.wantOutput("! mesh move keeper --to e7 -y", "--key-file")
	k.shell("mesh move keeper --to e7 --key-file %s -y", k.key)
	k.want("three", "red", "monday")
}
