package lab

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/golden"
)

// BenchmarkDeploy compares Mesh with Docker Swarm on one machine: the time from starting the deploy of a built
// release to the first response from it. Both run the same image with the same health check, once a second.
func BenchmarkDeploy(b *testing.B) {
	s := deployShop(b, "1")
	s.write("shop/module.json", golden.Read(b, "testdata/shop/benchmark.json"))
	s.commit("main", "warm-up")
	s.runMesh("place", "shop", "--exclude", "m1,m2")
	s.runMesh("deploy", "shop", "-y")
	s.startSwarmService()

	var mesh, swarm []float64
	for range 7 {
		release := s.commit("main", "good")
		s.runMesh("build", "shop")
		mesh = append(mesh, s.secondsUntil(func() bool { r, _ := s.tryReplica(s.m3, shopHost); return r.Release == release },
			s.m1, "mesh", "deploy", "shop", "--no-build", "-y"))
		swarm = append(swarm, s.secondsUntil(func() bool { return strings.Contains(s.getFromSwarm(), release) },
			s.m3, "docker", "service", "update", "--no-resolve-image", "--image", s.deployedImage(), "shop"))
	}
	slices.Sort(mesh)
	slices.Sort(swarm)
	b.ReportMetric(mesh[3], "s-median")
	b.ReportMetric(swarm[3], "s-median-swarm")
	b.ReportMetric(mesh[3]/swarm[3], "of-swarm")
	b.ReportMetric(0, "ns/op")
}

func (s shop) deployedImage() string {
	return s.mustRun(s.m3, "docker", "inspect", "-f", "{{.Image}}", s.containerIDs(s.m3, "shop")[0])
}

// startSwarmService runs the shop with start-first updates. Swarm's routing mesh needs IPVS, which some kernels
// lack, so a TCP relay on port 8000 finds the healthy task through Swarm's DNS.
func (s shop) startSwarmService() {
	s.Cleanup(func() { s.mustRun(s.m3, "sh", "-c", "docker rm -f relay; docker swarm leave --force") })
	s.mustRun(s.m3, "sh", "-ec", `
docker swarm init --advertise-addr "$1"
docker network create --driver overlay --attachable shop
docker service create --name shop --network shop --endpoint-mode dnsrr --update-order start-first \
  --health-cmd 'wget -qO- http://127.0.0.1:3000/up' --health-interval 1s --no-resolve-image "$0"
docker run -d --name relay --network shop -p 8000:8000 "$0" nc -ll -p 8000 -e nc shop 3000`, s.deployedImage(), s.m3.Address)
}

func (s shop) getFromSwarm() string {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 200 * time.Millisecond}
	response, err := client.Get(fmt.Sprintf("http://%s:8000/", s.m3.Address))
	if err != nil {
		return ""
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return string(text)
}

// secondsUntil runs a command to its end, and returns how long after its start the condition became true.
func (s shop) secondsUntil(condition func() bool, m *lab.Machine, program string, args ...string) float64 {
	start, done := time.Now(), make(chan error, 1)
	go func() { _, err := s.tryRun(m, program, args...); done <- err }()
	for !condition() {
		if time.Since(start) > time.Minute {
			s.Fatalf("%s did not serve the release: %v", program, <-done)
		}
		time.Sleep(20 * time.Millisecond) // the resolution of the measurement
	}
	took := time.Since(start).Seconds()
	s.must(<-done)
	return took
}
