package main

import (
	"errors"
	"fmt"
	"log/slog"
	"net"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/ipc"
	"golang.zx2c4.com/wireguard/tun"
)

// userspace is an in-process WireGuard device. It serves the standard control socket, so wgctrl and the wg
// tool can configure it like a kernel device.
type userspace struct {
	device  *device.Device
	control net.Listener
}

func startUserspaceDevice(name string, log *slog.Logger) (*userspace, error) {
	packets, err := tun.CreateTUN(name, mtu)
	if err != nil {
		return nil, err
	}
	u := &userspace{device: device.NewDevice(packets, conn.NewDefaultBind(), &device.Logger{
		Verbosef: device.DiscardLogf,
		Errorf:   func(format string, args ...any) { log.Warn("wireguard", "error", fmt.Sprintf(format, args...)) },
	})}
	file, err := ipc.UAPIOpen(name)
	if err == nil {
		u.control, err = ipc.UAPIListen(name, file)
	}
	if err != nil {
		u.device.Close()
		return nil, err
	}
	go u.serveControlSocket(log)
	return u, nil
}

func (u *userspace) serveControlSocket(log *slog.Logger) {
	for {
		client, err := u.control.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			log.Warn("wireguard", "error", err)
			return
		}
		go u.device.IpcHandle(client)
	}
}

func (u *userspace) close() {
	_ = u.control.Close()
	u.device.Close()
}
