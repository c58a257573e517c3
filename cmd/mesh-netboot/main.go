// Command mesh-netboot runs in a shipped module. Package cmd/mesh-netboot/internal/netboot has its code and design.
package main

import "github.com/mesh-control/mesh/cmd/mesh-netboot/internal/netboot"

func main() { netboot.Main() }
