// Package driver implements the command protocol of ../../README.md.
package driver

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
)

// Retention is the topic option of the alter and describe commands.
const Retention = "retention.ms"

// Command is one invocation of a driver. TLS is nil without a login.
type Command struct {
	Brokers                   []string
	Name, Topic, Argument     string
	Mechanism, User, Password string
	TLS                       *tls.Config
}

// Parse reads the arguments and the environment.
func Parse() Command {
	c := Command{Brokers: strings.Split(os.Args[1], ","), Name: os.Args[2], Topic: os.Args[3]}
	if len(os.Args) > 4 {
		c.Argument = os.Args[4]
	}
	if login := strings.Fields(os.Getenv("KAFKA_LOGIN")); len(login) > 0 {
		c.Mechanism, c.User, c.Password = login[0], login[1], login[2]
		c.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		c.TLS.RootCAs.AppendCertsFromPEM(Must(os.ReadFile(login[3])))
	}
	return c
}

// Produce calls send for each input line, and prints the result.
func Produce(send func(words []string) error) {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		if err := send(strings.Fields(lines.Text())); err != nil {
			fmt.Printf("error %q\n", err)
		} else {
			fmt.Println("ok")
		}
	}
	Check(lines.Err())
}

// UntilEOF returns a context that is cancelled at the end of the input.
func UntilEOF() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		Must(io.Copy(io.Discard, os.Stdin))
	}()
	return ctx
}

// Check exits on an error.
func Check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Must returns the value, or exits on an error.
func Must[T any](value T, err error) T {
	Check(err)
	return value
}
