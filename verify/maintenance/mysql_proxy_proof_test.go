//go:build unix && proof

package maintenance

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
)

// A mysqlProxy models a proxy that treats each SELECT specially. It supports only text queries, and
// users without a password or TLS.
type mysqlProxy struct {
	addr             string
	caches           atomic.Bool // reuse the first response to each text
	readsFromReplica atomic.Bool

	responses sync.Map // by request
}

// Constants of MySQL's client protocol.
const (
	headerSize    = 4 // three bytes of length, and a sequence number
	okPacket      = 0x00
	endPacket     = 0xfe
	errorPacket   = 0xff
	selectRequest = "\x03SELECT"
	deprecateEOF  = 1 << 24 // a capability: no end packet follows the columns
)

func newMySQLProxy(t *testing.T, primary, replica string) *mysqlProxy {
	p := &mysqlProxy{}
	p.addr = serve(t, func(client net.Conn) {
		var servers []net.Conn
		for _, addr := range []string{primary, replica} {
			server, err := net.Dial("tcp", addr)
			if err != nil {
				return
			}
			defer server.Close()
			servers = append(servers, server)
		}
		_ = p.relay(client, servers[0], servers[1]) // the client sees an error as a closed connection
	})
	return p
}

// relay serves one client until a connection fails.
func (p *mysqlProxy) relay(client, primary, replica net.Conn) error {
	capabilities, err := logIn(client, primary, replica)
	if err != nil {
		return err
	}
	for {
		request, err := readPacket(client)
		if err != nil {
			return err
		}
		response, err := p.respond(request, primary, replica, capabilities)
		if err != nil {
			return err
		}
		if _, err := client.Write(response); err != nil {
			return err
		}
	}
}

func (p *mysqlProxy) respond(request []byte, primary, replica net.Conn, capabilities uint32) ([]byte, error) {
	if cached, ok := p.responses.Load(string(request)); ok {
		return cached.([]byte), nil
	}
	isSelect := bytes.HasPrefix(request[headerSize:], []byte(selectRequest))
	server := primary
	if isSelect && p.readsFromReplica.Load() {
		server = replica
	}
	if _, err := server.Write(request); err != nil {
		return nil, err
	}
	response, err := readResponse(server, capabilities)
	if err == nil && isSelect && p.caches.Load() {
		p.responses.Store(string(request), response)
	}
	return response, err
}

// logIn sends the client's login to both servers. The client sees only the primary's packets.
func logIn(client, primary, replica net.Conn) (capabilities uint32, err error) {
	forwardPacket := func() error {
		packet, err := readPacket(primary)
		return errors.Join(err, errorOf(readPacket(replica)), errorOf(client.Write(packet)))
	}
	if err := forwardPacket(); err != nil {
		return 0, err
	}
	login, err := readPacket(client)
	if err != nil {
		return 0, err
	}
	if _, err := io.MultiWriter(primary, replica).Write(login); err != nil {
		return 0, err
	}
	return binary.LittleEndian.Uint32(login[headerSize:]), forwardPacket()
}

// readResponse reads a status or a whole result set.
func readResponse(server net.Conn, capabilities uint32) (response []byte, err error) {
	ends := 2
	if capabilities&deprecateEOF != 0 {
		ends = 1
	}
	for ends > 0 {
		packet, err := readPacket(server)
		if err != nil {
			return nil, err
		}
		switch kind := packet[headerSize]; {
		case kind == errorPacket, kind == okPacket && response == nil:
			ends = 0
		case kind == endPacket:
			ends--
		}
		response = append(response, packet...)
	}
	return response, nil
}

// readPacket returns a packet with its header.
func readPacket(conn net.Conn) ([]byte, error) {
	header := make([]byte, headerSize)
	if _, err := io.ReadFull(conn, header); err != nil {
		return nil, err
	}
	payload := make([]byte, binary.LittleEndian.Uint32(header)&0xffffff)
	_, err := io.ReadFull(conn, payload)
	return slices.Concat(header, payload), err
}
