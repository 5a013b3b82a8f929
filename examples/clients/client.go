// Appends each line of standard input to a votesync cluster, exactly once.
//
//	votesync access > log.votesync
//	seq 100 | go run client.go log.votesync
package main

import (
	"bufio"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"os"
	"time"
)

const timeout = 10 * time.Second

type access struct {
	Nodes        map[string]string `json:"nodes"`
	InContainers map[string]string `json:"nodes_in_containers"`
	Authority    string            `json:"authority"`
	Token        string            `json:"token"`
}

type request struct {
	Op      string `json:"op"`
	Token   string `json:"token"`
	Session string `json:"session"`
	Seq     int    `json:"seq"`
	Time    int64  `json:"time"`
	Message string `json:"message"`
}

type reply struct {
	Ok    bool   `json:"ok"`
	Retry bool   `json:"retry"`
	Error string `json:"error"`
}

type client struct {
	nodes    []string
	tls      *tls.Config
	patience time.Duration
	node     int
	conn     net.Conn
}

func newClient(a access) *client {
	patience, err := time.ParseDuration(cmp.Or(os.Getenv("TIMEOUT"), "30") + "s")
	if err != nil {
		log.Fatal(err)
	}
	c := &client{patience: patience}
	for _, nodes := range []map[string]string{a.Nodes, a.InContainers} {
		for _, address := range nodes {
			c.nodes = append(c.nodes, address)
		}
	}
	if a.Authority != "" {
		// Each node's certificate has the name "votesync", whatever its address is.
		c.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "votesync"}
		c.tls.RootCAs.AppendCertsFromPEM([]byte(a.Authority))
	}
	return c
}

// send sends a request to the current node and returns its reply.
func (c *client) send(req request) (reply, error) {
	var rep reply
	if c.conn == nil {
		conn, err := net.DialTimeout("tcp", c.nodes[c.node], timeout)
		if err != nil {
			return rep, err
		}
		if c.tls != nil {
			conn = tls.Client(conn, c.tls)
		}
		c.conn = conn
	}
	if err := c.conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return rep, err
	}
	if err := json.NewEncoder(c.conn).Encode(req); err != nil {
		return rep, err
	}
	err := json.NewDecoder(c.conn).Decode(&rep)
	return rep, err
}

// deliver tries one node after the other until it has a final reply. The number stays
// the same, so the cluster writes the message once however often it arrives.
func (c *client) deliver(req request) reply {
	deadline := time.Now().Add(c.patience)
	errors := map[string]string{}
	for {
		rep, err := c.send(req)
		if err != nil {
			rep = reply{Retry: true, Error: err.Error()}
		}
		if !rep.Retry {
			return rep
		}
		errors[c.nodes[c.node]] = rep.Error
		if time.Now().After(deadline) {
			return reply{Error: fmt.Sprint(errors)}
		}
		if c.conn != nil {
			c.conn.Close()
			c.conn = nil
		}
		c.node = (c.node + 1) % len(c.nodes)
		time.Sleep(100 * time.Millisecond)
	}
}

func main() {
	var a access
	data, err := os.ReadFile(os.Args[1])
	if err == nil {
		err = json.Unmarshal(data, &a)
	}
	if err != nil {
		log.Fatal(err)
	}
	c := newClient(a)
	session := fmt.Sprint("go-", time.Now().UnixNano())
	lines := bufio.NewScanner(os.Stdin)
	for seq := 1; lines.Scan(); seq++ {
		rep := c.deliver(request{"append", a.Token, session, seq, time.Now().UnixMicro(), lines.Text()})
		if !rep.Ok {
			log.Fatalf("message %d was not acknowledged: %s", seq, rep.Error)
		}
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
}
