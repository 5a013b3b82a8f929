// Appends each line of standard input to a votesync cluster, exactly once.
//
//     seq 100 | java Client.java 127.0.0.1:5000 127.0.0.1:5001

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.Socket;
import java.util.UUID;

public class Client {
    private static final String REQUEST =
            "{\"op\":\"append\",\"session\":\"%s\",\"seq\":%d,\"time\":%d,\"message\":\"%s\"}\n";

    private final String[] nodes;
    private int node = 0;
    private Socket socket;
    private BufferedReader replies;

    Client(String[] nodes) {
        this.nodes = nodes;
    }

    /** Sends a request to the current node. Returns its reply, or null if the connection has failed. */
    private String send(String request) {
        try {
            if (socket == null) {
                String[] address = nodes[node].split(":");
                socket = new Socket(address[0], Integer.parseInt(address[1]));
                socket.setSoTimeout(10_000);
                replies = new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8));
            }
            socket.getOutputStream().write(request.getBytes(UTF_8));
            return replies.readLine();
        } catch (IOException error) {
            return null;
        }
    }

    /**
     * Tries one node after the other until it has a final reply. The number stays the same, so the
     * cluster writes the message once however often it arrives.
     */
    String deliver(String request) throws IOException, InterruptedException {
        while (true) {
            String reply = send(request);
            if (reply != null && reply.endsWith("}") && !reply.contains("\"retry\":true")) {
                return reply;
            }
            if (socket != null) {
                socket.close();
                socket = null;
            }
            node = (node + 1) % nodes.length;
            Thread.sleep(100);
        }
    }

    private static String escape(String text) {
        return text.replace("\\", "\\\\").replace("\"", "\\\"").replace("\t", "\\t");
    }

    public static void main(String[] nodes) throws IOException, InterruptedException {
        Client client = new Client(nodes);
        String session = "java-" + UUID.randomUUID();
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        int seq = 0;
        for (String text = lines.readLine(); text != null; text = lines.readLine()) {
            seq++;
            long time = System.currentTimeMillis() * 1000;
            String reply = client.deliver(REQUEST.formatted(session, seq, time, escape(text)));
            if (!reply.startsWith("{\"ok\":true")) {
                System.err.println(reply);
                System.exit(1);
            }
        }
    }
}
