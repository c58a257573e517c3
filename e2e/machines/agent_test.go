//go:build machines

package machines

import "fmt"

// testAgent uses the guest that target selects. mesh cp selects it with copyFlags, and a prefix before the path.
func testAgent(m mesh, target, copyFlags, prefix string) {
	inGuest := "mesh exec " + target + " -- "
	m.step("exec", func(m mesh) {
		m.wantOutput("echo input | "+inGuest+"sh -c 'cat; id -un; cat /proc/1/comm; exit 7' || echo $?", "input\nroot\nsystemd\n7")
		m.shell("echo input | mesh exec -o json " + target + " -- cat - /proc/1/comm | grep $(printf 'input\nsystemd\n' | base64)")
		m.shell("script -qec 'mesh exec -it " + target + " -- tty' /dev/null | grep /dev/pts/")
		m.wantRefusal("mesh exec --timeout 5s "+target+" -- sleep 1234", "timed out")
		m.waitFor(inGuest + "sh -c '! pgrep -fx sleep.1234'")
		m.wantOutput("("+inGuest+"yes || true) | head -n 1", "y")
	})
	m.step("cp", func(m mesh) {
		m.shell(fmt.Sprintf(`cd $(mktemp -d); mkdir -p sent/sub; head -c 3000000 /dev/urandom >sent/sub/file
			mesh cp %s sent %s/home/debian/copy; mesh cp %[1]s %[2]s/home/debian/copy received; diff -r sent received`, copyFlags, prefix))
		m.wantOutput(inGuest+"stat -c %U /home/debian/copy/sub/file", "debian")
		replace := fmt.Sprintf("mesh cp %s /etc/passwd %s/home/debian/copy/sub/file", copyFlags, prefix)
		m.wantRefusal(replace, "pass --overwrite")
		m.t.Log(m.shell(replace + " --overwrite 2>&1"))
		m.shell(inGuest + "cat /home/debian/copy/sub/file | cmp - /etc/passwd; " + inGuest + "rm -r /home/debian/copy")
	})
	m.step("port-forward", func(m mesh) {
		m.shell(inGuest + "sh -c 'python3 -m http.server -b 127.0.0.1 -d /etc 8000 >/dev/null 2>&1 &'")
		m.shell("mesh port-forward " + target + ` 18000:8000 >&2 & trap "kill $!" EXIT
			curl -fsS --retry 60 --retry-delay 2 --retry-all-errors 127.0.0.1:18000/passwd | grep ^debian:`)
	})
	m.step("logs", func(m mesh) { m.shell("mesh logs " + target + " --grep Cloud-init | grep -c finished") })
	m.step("garbage on the serial port", func(m mesh) {
		m.shell(inGuest + `systemd-run sh -c 'systemctl stop mesh-agent; timeout 5 cat /dev/urandom >/dev/virtio-ports/mesh.agent
			touch /run/flooded; systemctl start mesh-agent' || true`)
		m.waitFor(inGuest + "test -e /run/flooded")
	})
}
