// Appends each line of standard input to a votesync cluster, exactly once.
//
//     votesync access > log.votesync
//     seq 100 | java Client.java log.votesync

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.List;
import java.util.TreeMap;
import java.util.UUID;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;

public class Client {
    private static final String REQUEST =
            "{\"op\":\"append\",\"token\":\"%s\",\"session\":\"%s\",\"seq\":%d,\"time\":%d,\"message\":\"%s\"}\n";
    private static final long PATIENCE = 1000 * Long.parseLong(System.getenv().getOrDefault("TIMEOUT", "30"));

    private final List<String> nodes;
    private SSLContext tls;
    private int node = 0;
    private Socket socket;
    private BufferedReader replies;

    Client(String access) throws Exception {
        nodes = readFields(access, "\\d+");
        for (String authority : readFields(access, "authority")) {
            var pem = new ByteArrayInputStream(authority.replace("\\n", "\n").getBytes(UTF_8));
            var trusted = KeyStore.getInstance("PKCS12");
            trusted.load(null, null);
            trusted.setCertificateEntry("authority", CertificateFactory.getInstance("X.509").generateCertificate(pem));
            var managers = TrustManagerFactory.getInstance("PKIX");
            managers.init(trusted);
            tls = SSLContext.getInstance("TLSv1.3");
            tls.init(null, managers.getTrustManagers(), null);
        }
    }

    /** Returns the texts of the fields whose names match. Use a JSON library if you have one. */
    private static List<String> readFields(String json, String name) {
        var field = Pattern.compile("\"" + name + "\":\\s*\"([^\"]*)\"");
        return field.matcher(json).results().map(match -> match.group(1)).toList();
    }

    private void connect() throws IOException {
        String[] address = nodes.get(node).split(":");
        socket = new Socket();
        socket.connect(new InetSocketAddress(address[0], Integer.parseInt(address[1])), 10_000);
        socket.setSoTimeout(10_000);
        if (tls != null) {
            // Each node's certificate has the name "votesync", whatever its address is.
            var secured = (SSLSocket) tls.getSocketFactory().createSocket(socket, "votesync", socket.getPort(), true);
            var parameters = secured.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            secured.setSSLParameters(parameters);
            socket = secured;
        }
        replies = new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8));
    }

    /** Sends a request to the current node. Returns its reply, or what has gone wrong with the connection. */
    private String send(String request) {
        try {
            if (socket == null) {
                connect();
            }
            socket.getOutputStream().write(request.getBytes(UTF_8));
            String reply = replies.readLine();
            return reply == null ? "the connection was closed" : reply;
        } catch (IOException error) {
            return error.toString();
        }
    }

    /**
     * Tries one node after the other until it has a final reply. The number stays the same, so the
     * cluster writes the message once however often it arrives.
     */
    String deliver(String request) throws IOException, InterruptedException {
        long deadline = System.currentTimeMillis() + PATIENCE;
        var errors = new TreeMap<String, String>();
        while (true) {
            String reply = send(request);
            if (reply.endsWith("}") && !reply.contains("\"retry\":true")) {
                return reply;
            }
            errors.put(nodes.get(node), reply);
            if (System.currentTimeMillis() > deadline) {
                return errors.toString();
            }
            if (socket != null) {
                socket.close();
                socket = null;
            }
            node = (node + 1) % nodes.size();
            Thread.sleep(100);
        }
    }

    private static String escape(String text) {
        return text.replace("\\", "\\\\").replace("\"", "\\\"").replace("\t", "\\t");
    }

    public static void main(String[] arguments) throws Exception {
        String access = Files.readString(Path.of(arguments[0]));
        String token = String.join("", readFields(access, "token"));
        Client client = new Client(access);
        String session = "java-" + UUID.randomUUID();
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        int seq = 0;
        for (String text = lines.readLine(); text != null; text = lines.readLine()) {
            seq++;
            long time = System.currentTimeMillis() * 1000;
            String reply = client.deliver(REQUEST.formatted(token, session, seq, time, escape(text)));
            if (!reply.startsWith("{\"ok\":true")) {
                System.err.println("message " + seq + " was not acknowledged: " + reply);
                System.exit(1);
            }
        }
    }
}
