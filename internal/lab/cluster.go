package lab

import (
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/pki"
)

// clusterDir holds, on each machine, the CA certificate and the password of the lab's external services.
const clusterDir = "/etc/cluster"

//go:embed cluster.sh
var clusterScript string

// ClusterMembers returns the three machines that run the database and the broker cluster.
func (l *Lab) ClusterMembers() []*Machine {
	return []*Machine{l.machineByNumber(1), l.machineByNumber(2), l.machineByNumber(3)}
}

// StartCluster starts the services that a highly available mesh needs: Patroni, etcd and RabbitMQ on m1, m2 and
// m3, and SeaweedFS on the Git server's machine. They start again whenever their machine boots.
func (l *Lab) StartCluster(ctx context.Context) error {
	if !files.Exists(l.machineByNumber(3).dir) {
		return errors.New("the cluster needs three machines; run `mesh-lab up 3`")
	}
	if !files.Exists(l.machineByNumber(0).Path("/etc/rc.local")) {
		if err := l.installCluster(ctx); err != nil {
			return err
		}
	}
	return l.WaitForCluster(ctx)
}

func (l *Lab) installCluster(ctx context.Context) error {
	weed, err := findClusterPrograms()
	if err != nil {
		return err
	}
	ca, err := pki.NewCA("lab")
	if err != nil {
		return err
	}
	caPEM, _, err := ca.PEM()
	if err != nil {
		return err
	}
	var members []string
	for _, m := range l.ClusterMembers() {
		members = append(members, m.Name+"="+m.Address)
	}
	password := rand.Text()
	for _, m := range append(l.ClusterMembers(), l.machineByNumber(0)) {
		cert, key, err := ca.Issue(m.Name, []string{m.Name, m.Address})
		if err != nil {
			return err
		}
		env := fmt.Sprintf("ADDRESS=%s MEMBERS=%q WEED=%q\n", m.Address, strings.Join(members, " "), weed)
		if err := m.writeClusterFiles(map[string]string{
			"ca.pem": string(caPEM), "server.pem": string(cert), "server.key": string(key), "password": password, "env": env,
			"s3-credentials": "AWS_ACCESS_KEY_ID=mesh\nAWS_SECRET_ACCESS_KEY=" + password + "\n",
		}); err != nil {
			return err
		}
		if err := l.runLogged(m.Command(ctx, "/bin/sh", "/etc/rc.local")); err != nil {
			return fmt.Errorf("start the cluster's servers on machine %s: %w", m.Name, err)
		}
	}
	return nil
}

// findClusterPrograms checks that the servers are installed, and returns the path of SeaweedFS.
func findClusterPrograms() (weed string, err error) {
	for _, program := range []string{"patroni", "etcd", "weed"} {
		if weed, err = exec.LookPath(program); err != nil {
			return "", fmt.Errorf("the cluster needs %s; install it with `scripts/deps ha`", program)
		}
	}
	return weed, nil
}

func (m *Machine) writeClusterFiles(contents map[string]string) error {
	problems := []error{os.MkdirAll(m.Path(clusterDir), 0o755)}
	for name, content := range contents {
		problems = append(problems, os.WriteFile(m.Path(filepath.Join(clusterDir, name)), []byte(content), 0o644))
	}
	return errors.Join(append(problems, os.WriteFile(m.Path("/etc/rc.local"), []byte(clusterScript), 0o644))...)
}

// clusterChecks are shell conditions that hold on m1 when a service has all of its members. $0 is the password.
var clusterChecks = []struct{ service, condition string }{
	{"PostgreSQL", `curl -fsm 5 http://m1:8008/cluster | python3 -c '
import json, sys
members = json.load(sys.stdin)["members"]
roles = sorted(m["role"] for m in members if m["state"] in ("running", "streaming") and m.get("lag") != "unknown")
sys.exit(roles != ["leader", "replica", "sync_standby"])'`},
	{"RabbitMQ", `for m in m1 m2 m3; do
  curl -fsm 5 --cacert /etc/cluster/ca.pem -u "admin:$0" "https://$m:15671/api/nodes?columns=running" | grep -o true
done | wc -l | grep -qx 9`},
	{"S3", `s3() { curl -fsm 5 -o /dev/null --aws-sigv4 aws:amz:us-east-1:s3 -u "mesh:$0" "$@" http://git:8333/mesh; }
s3 --head || s3 -X PUT`},
}

// WaitForCluster waits until every member of the database and broker clusters is up, and the S3 bucket exists.
func (l *Lab) WaitForCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Minute)
	defer cancel()
	first, start := l.machineByNumber(1), time.Now()
	password, err := os.ReadFile(first.Path(clusterDir + "/password"))
	if err != nil {
		return err
	}
	for _, check := range clusterChecks {
		for first.Command(ctx, "sh", "-c", check.condition, string(password)).Run() != nil {
			select {
			case <-ctx.Done():
				return fmt.Errorf("wait for %s: %w; see the logs in %s/machines/*/own/var/log", check.service, ctx.Err(), l.dir)
			case <-time.After(time.Second):
			}
		}
		l.logf("%-19s ready in %.1fs", check.service, time.Since(start).Seconds())
	}
	return nil
}
