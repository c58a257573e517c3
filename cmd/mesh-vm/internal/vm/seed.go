//go:build linux

package vm

import (
	"crypto/sha256"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/machines/userdata"
	"github.com/mesh-control/mesh/internal/protocol/vm"
)

//go:embed boothook.sh
var bootHook string

// sshAccess specifies the certificates that the guest accepts.
type sshAccess struct{ authority, principal string }

// writeSeed writes the files of cloud-init's NoCloud disk.
func (m machine) writeSeed(config vm.Config, access sshAccess) error {
	if access.authority == "" || access.principal == "" {
		return fmt.Errorf("the host has not set %s and %s; upgrade it", vm.EnvAuthority, vm.EnvPrincipal)
	}
	userData, err := userdata.Load(m.userData)
	if err != nil {
		return err
	}
	program, err := os.Executable()
	if err != nil {
		return err
	}
	env, _ := json.Marshal(userdata.Config(os.Environ())) // strings always marshal
	// cloud-init applies user data once for each instance ID, so a deploy of a changed file needs another ID.
	digest := sha256.Sum256(userData)
	contents := map[string]string{
		"meta-data": fmt.Sprintf("instance-id: mesh-%x\nlocal-hostname: %q\n", digest[:8], config.Hostname),
		"user-data": userdata.StopAtFirstFailure(string(userData)), "vendor-data": bootHook,
		"mesh-ca.pub": access.authority + "\n", "mesh-principal": access.principal + "\n",
		"mesh-env": userdata.EnvFile(os.Environ()), agentEnvFile: string(env),
	}
	dir := m.runPath(seedDir)
	err = errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700), os.Symlink(program, filepath.Join(dir, agentProgram))) // QEMU follows the link
	for name, content := range contents {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	return err
}
