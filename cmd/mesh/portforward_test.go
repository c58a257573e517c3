package main

import (
	"fmt"
	"io"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestLongPortForwardReachesOnlyTheModulesOwnPorts(t *testing.T) {
	c := newHostFixture(t)
	shared, service := strconv.Itoa(testenv.FreePort(t)), strconv.Itoa(testenv.FreePort(t))
	c.deployApp("1", testenv.Program(t, "../../reconcile/host/testdata/app")+" echo 127.0.0.1:"+service+" & wait", func(m *schema.Manifest) {
		m.Resources[0].Command = []string{"echo", "127.0.0.1:" + shared}
		m.Resources = append(m.Resources, schema.Resource{
			ID: "private", Type: schema.TypeContainer, Image: c.image, Command: []string{"echo", "127.0.0.1:6060"}, Networks: []string{"none"},
		})
	})
	c.run("port-forward", "app", "0:80").wantExit(exitUsage).wantStderr("app has 2 containers", "app/private")

	// Each resource is asked for its own port, and for one on which another listens on the node's network.
	for resource, ports := range map[string][2]string{"private": {"6060", shared}, "web": {shared, service}, "daemon": {service, shared}} {
		t.Run(resource, func(t *testing.T) {
			reconciletest.Until(t, "the server listens", func() bool { return strings.Contains(c.run("logs", "app/"+resource).stdout, "listening") })
			forward := c.start(t, "to port "+ports[1], "port-forward", "app/"+resource, "0:"+ports[0], "0:"+ports[1])
			local := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindAllString(forward.stdout.String(), -1)
			if err := echo(local[1], 0); err == nil {
				t.Errorf("port %s, which belongs to another resource, was forwarded", ports[1])
			}
			var clients sync.WaitGroup
			for i := range 40 {
				clients.Go(func() {
					if err := echo(local[0], int64(i)<<14); err != nil {
						t.Errorf("connection %d: %v", i, err)
					}
				})
			}
			clients.Wait()
			forward.interrupt()
			forward.wait().wantExit(exitInterrupted).wantStderr(local[1]+": ", "port "+ports[1])
		})
	}

	forward := c.addOperator("fred", "--role", "admin", "--on", "module/app").start(t, "forwarding", "port-forward", "app/private", "0:6060")
	c.run("operator", "rm", "fred", "-y").wantExit(exitDone)
	forward.wait().wantExit(exitFailed).wantStderr("access was revoked")
	if events := c.readEvents("resource.port-forward"); len(events) != 4 || !strings.Contains(events[3], `"ports":[6060]`) {
		t.Errorf("events = %q, want 4 with their ports", events)
	}
}

// echo sends size bytes to the test app's echo server, closes its half of the connection and checks the response.
func echo(address string, size int64) error {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(testenv.Timeout))
	go func() {
		io.Copy(conn, noise(size))
		conn.(*net.TCPConn).CloseWrite()
	}()
	if got, want := checksum(conn), checksum(noise(size), strings.NewReader("bye")); got != want {
		return fmt.Errorf("checksum = %s, want %s", got, want)
	}
	return nil
}

func TestPortForwardRejectsBadArguments(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	o := &operator{t: t}
	for _, port := range []string{"0", "http", "80:", "70000", "1:2:3", "192.0.2.1:80"} {
		o.run("port-forward", "app", port).wantExit(exitUsage).wantStderr(strconv.Quote(port), "[LOCAL:]REMOTE")
	}
	o.run("port-forward", "app", "--address", "everywhere", "80").wantExit(exitUsage).wantStderr("expected an IP address")
	o.run("port-forward", "app", fmt.Sprint(taken.Addr().(*net.TCPAddr).Port, ":80")).wantExit(exitFailed).wantStderr("already in use", "0:80 chooses")
}
