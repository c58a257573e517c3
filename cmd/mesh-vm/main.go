//go:build linux

// Command mesh-vm runs in a shipped module. Package cmd/mesh-vm/internal/vm has its code and design.
package main

import "github.com/mesh-control/mesh/cmd/mesh-vm/internal/vm"

func main() { vm.Main() }
