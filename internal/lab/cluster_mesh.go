package lab

import (
	"context"
	"fmt"
	"strings"
)

// ClusterFlags returns the mesh-genesis flags that select the services of [Lab.StartCluster].
func (l *Lab) ClusterFlags() []string {
	hosts := func(port string) string {
		var all []string
		for _, m := range l.ClusterMembers() {
			all = append(all, m.Address+":"+port)
		}
		return strings.Join(all, ",")
	}
	storage, password, ca := "http://"+l.machineByNumber(0).Address, clusterDir+"/password", clusterDir+"/ca.pem"
	return []string{
		"--foundation", "containers",
		"--database", "postgres://mesh@" + hosts("6432") + "/mesh", "--database-password-file", password, "--database-ca", ca,
		"--broker", "amqps://admin@" + hosts("5671"), "--broker-password-file", password, "--broker-ca", ca,
		"--s3", storage + ":8333/mesh", "--s3-credentials-file", clusterDir + "/s3-credentials",
		"--source-repository", storage + "/mesh.git",
	}
}

// InstallClusterMesh starts the cluster, installs a mesh on it like [Lab.InstallMesh], and adds m2 and m3 to the
// control plane.
func (l *Lab) InstallClusterMesh(ctx context.Context, flags ...string) error {
	if err := l.StartCluster(ctx); err != nil {
		return err
	}
	if err := l.InstallMesh(ctx, append(l.ClusterFlags(), flags...)...); err != nil {
		return err
	}
	if err := l.runLogged(l.machineByNumber(1).Command(ctx, "mesh", "control-plane", "add", "m2", "m3", "--yes")); err != nil {
		return fmt.Errorf("add m2 and m3 to the control plane: %w", err)
	}
	return nil
}
