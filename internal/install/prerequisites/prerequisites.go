// Package prerequisites defines what Mesh needs of a machine, for the installer and for the programs that prepare one.
package prerequisites

import (
	_ "embed"
)

// The free disk space and memory, in bytes, without which the installer refuses to start.
const (
	MinDisk   = 2 << 30
	MinMemory = 700 << 20
)

// The ports of the modules registry, postgres and broker, which no setting changes.
const (
	RegistryPort         = 5000
	PostgresPort         = 5432
	BrokerPort           = 5671
	BrokerManagementPort = 15671
)

// FixedPorts returns the address on which a new first node publishes each of those ports.
func FixedPorts(nodeAddress string) map[int]string {
	return map[int]string{RegistryPort: nodeAddress, PostgresPort: nodeAddress, BrokerPort: nodeAddress, BrokerManagementPort: "127.0.0.1"}
}

// PackagesScript defines the shell functions install_dependencies and start_engine, and their helpers.
//
//go:embed packages.sh
var PackagesScript string
