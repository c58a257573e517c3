// Command killable takes the place of mesh-genesis in a transition image. It exits as soon as its log, which includes the output of the
// servers' tools, contains the next line of /control/kill-at. That ends the container, and the kernel kills its other processes.
package main

import (
	"bytes"
	"context"
	"log"
	"os"

	"github.com/mesh-control/mesh/genesis/internal/convert"
)

const control = "/control/kill-at"

type killingLog struct{}

func (killingLog) Write(text []byte) (int, error) {
	n, err := os.Stdout.Write(text)
	points, _ := os.ReadFile(control)
	if at, rest, _ := bytes.Cut(points, []byte("\n")); len(at) > 0 && os.Args[2] == "resume" && bytes.Contains(text, at) {
		log.Fatal("killed by the test ", os.WriteFile(control, rest, 0o600))
	}
	return n, err
}

func main() {
	if err := convert.Main(context.Background(), os.Args[2:], killingLog{}); err != nil {
		log.Fatal(err)
	}
}
