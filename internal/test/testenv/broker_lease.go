package testenv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
)

// BrokersVariable is the environment variable that holds the socket of [ServeBrokers]. If it is set,
// [CleanBroker] leases its brokers there, so that packages do not each pay for starting their own.
const BrokersVariable = "MESH_TEST_BROKERS"

// brokerLease is the exclusive use of a clean broker.
type brokerLease struct {
	BrokerInfo
	// release returns the broker to its pool, and returns the broker's output during the lease.
	release func() string
}

// leaseResponse is the first message that [ServeBrokers] sends. When the client closes its side, the broker's output
// follows.
type leaseResponse struct {
	Broker BrokerInfo
	Error  string
}

// ServeBrokers leases brokers to other processes until stop is called. A lease lasts as long as its connection,
// so it also ends if a test binary crashes. stop also stops the brokers; [StopServers] removes their files.
func ServeBrokers() (socket string, stop func(), err error) {
	dir, err := servers.tempDir("brokers")
	if err != nil {
		return "", nil, err
	}
	socket = filepath.Join(dir, "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return "", nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var pool brokerPool
	var serving sync.WaitGroup
	serving.Go(func() {
		defer listener.Close() // after an error, clients fail instead of waiting
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { pool.serveLease(ctx, conn) })
		}
	})
	return socket, func() {
		cancel()
		_ = listener.Close()
		serving.Wait()
		for _, broker := range pool.idle {
			broker.Kill()
		}
	}, nil
}

func (p *brokerPool) serveLease(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	lease, err := p.lease(ctx)
	if err != nil {
		_ = json.NewEncoder(conn).Encode(leaseResponse{Error: err.Error()})
		return
	}
	// Errors mean that the client is gone, which ends the lease too.
	_ = json.NewEncoder(conn).Encode(leaseResponse{Broker: lease.BrokerInfo})
	_, _ = io.Copy(io.Discard, conn)
	_, _ = io.WriteString(conn, lease.release())
}

// leaseBroker leases a broker from [BrokersVariable]'s server, or else from this process's pool.
func leaseBroker(ctx context.Context) (brokerLease, error) {
	socket := os.Getenv(BrokersVariable)
	if socket == "" {
		return servers.clean.lease(ctx)
	}
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: socket})
	if err != nil {
		return brokerLease{}, fmt.Errorf("connect to the brokers in $%s: %w", BrokersVariable, err)
	}
	var response leaseResponse
	if err = json.NewDecoder(conn).Decode(&response); err == nil && response.Error != "" {
		err = errors.New(response.Error)
	}
	if err != nil {
		_ = conn.Close()
		return brokerLease{}, fmt.Errorf("lease a broker: %w", err)
	}
	return brokerLease{response.Broker, func() string {
		defer conn.Close()
		_ = conn.CloseWrite()
		output, _ := io.ReadAll(conn)
		return string(output)
	}}, nil
}
