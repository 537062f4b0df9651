//! The shell's calls about the connections of clients. The gateway does the work.

use gateway::{
    BackupAnswer, ClientId, ClientInfo, ClientState, MigrateAnswer, NodeParameter, OutputLimits,
};
use group::Now;

use super::Replica;

impl Replica {
    /// Adds a client. Returns `None` if there are too many, and the shell must disconnect it.
    pub fn client_connected(&mut self, now: Now, info: ClientInfo) -> Option<ClientId> {
        self.set_now(now);
        self.node().client_connected(info)
    }

    /// Removes a client. Its writes in the log still take effect.
    pub fn client_disconnected(&mut self, client: ClientId) {
        self.gateway.client_disconnected(client);
    }

    /// Returns true if the shell may pass on the client's requests. Otherwise it waits for
    /// [`Output::resumed`](crate::Output::resumed). Meanwhile it must read ahead if the client's socket takes no
    /// output, because many clients write a whole pipeline before they read.
    #[inline]
    pub fn client_wants_input(&mut self, client: ClientId) -> bool {
        self.gateway.client_wants_input(client)
    }

    /// Reports the bytes that the shell has read from a client, and not passed on.
    pub fn set_client_read_ahead(&mut self, client: ClientId, bytes: usize) {
        self.gateway.set_client_read_ahead(client, bytes);
    }

    /// Describes a client that is held back, or whose connection ends.
    pub fn client_state(&self, client: ClientId) -> ClientState {
        self.gateway.client_state(client)
    }

    /// Returns the most that the shell should read from a client in one turn. A request or
    /// transaction of many small pieces takes far longer to parse than its size suggests.
    #[inline]
    pub fn client_input_bytes_max(&self, client: ClientId) -> usize {
        self.gateway.client_input_bytes_max(client)
    }

    /// Returns true if all of a client's requests are answered and the replies are written. The
    /// shell may then close a half-closed connection.
    #[inline]
    pub fn client_is_idle(&self, client: ClientId) -> bool {
        self.gateway.client_is_idle(client)
    }

    /// Returns true if the client receives messages that it has not requested.
    #[inline]
    pub fn client_is_subscriber(&self, client: ClientId) -> bool {
        self.gateway.client_is_subscriber(client)
    }

    /// Returns true if no other thread may write the client's output. A receipt must come right before
    /// its write, and only the time of writing slows the senders of unrequested output.
    #[inline]
    pub fn client_needs_direct_writes(&self, client: ClientId) -> bool {
        self.gateway.client_needs_direct_writes(client)
    }

    /// Returns true if work may wait for [`client_written`](Self::client_written). Otherwise the shell
    /// may report a write as late as the next tick.
    #[inline]
    pub fn client_awaits_write(&self, client: ClientId) -> bool {
        self.gateway.client_awaits_write(client)
    }

    /// Returns the limits on the unread output of subscribers, or of other clients.
    #[inline]
    pub fn client_output_limits(&self, is_subscriber: bool) -> OutputLimits {
        self.gateway.client_output_limits(is_subscriber)
    }

    /// Returns true if a subscriber exceeds its hard limit only by one large message.
    pub fn is_client_output_excused(&self, client: ClientId) -> bool {
        self.gateway.is_client_output_excused(client)
    }

    /// Sets the limits on unread output, and then the parameters of this node's configuration.
    pub fn configure_node(&mut self, limits: OutputLimits, parameters: &[NodeParameter]) {
        self.gateway.configure_node(limits, parameters)
    }

    /// Reports how many clients the limit of open files allows.
    #[inline]
    pub fn set_clients_possible(&mut self, count: usize) {
        self.gateway.set_clients_possible(count)
    }

    /// Passes the last receipt of this node's earlier incarnations, before the first turn. Leave it out if a later one
    /// may have been lost, as after a power failure.
    pub fn receipt_recovered(&mut self, bytes: &[u8]) {
        self.gateway.receipt_recovered(bytes);
    }

    /// Returns the receipt to store between [`drain`](Self::drain) and carrying out its output, if it has changed.
    pub fn receipt_for_turn(&mut self) -> Option<&[u8]> {
        self.gateway.receipt_for_turn()
    }

    /// Says that the shell stores no receipt after the next [`drain`](Self::drain). While one is
    /// needed, no batch and no message of the relay leaves the node.
    #[inline]
    pub fn delay_receipt(&mut self, is_delayed: bool) {
        self.gateway.delay_receipt(is_delayed);
    }

    /// Returns true if [`receipt_for_turn`](Self::receipt_for_turn) has a receipt, or batches have waited for one.
    #[inline]
    pub fn turn_needs_receipt(&self) -> bool {
        self.gateway.turn_needs_receipt()
    }

    /// Returns false if the client's output may be written without [`receipt_for_output`](Self::receipt_for_output).
    #[inline]
    pub fn output_needs_receipt(&self, client: ClientId) -> bool {
        self.gateway.output_needs_receipt(client)
    }

    /// Counts the popped elements in a client's output as delivered. Call it right before each write of
    /// [`client_output`](Self::client_output), and first store the receipt that it returns.
    #[inline]
    pub fn receipt_for_output(&mut self, client: ClientId) -> Option<&[u8]> {
        self.gateway.receipt_for_output(client)
    }

    /// Returns false if the client of a [`MigrateRequest`](crate::MigrateRequest) has left. The shell then
    /// ends the transfer, and still answers the request.
    pub fn wants_migration(&self, client: ClientId) -> bool {
        self.gateway.wants_migration(client)
    }

    /// Completes a [`MigrateRequest`](crate::MigrateRequest), also if its client has left.
    pub fn answer_migration(&mut self, now: Now, client: ClientId, answer: MigrateAnswer) {
        self.set_now(now);
        self.gateway.answer_migration(client, answer);
    }

    /// Completes a [`BackupRequest`](crate::BackupRequest) with its result, or with an error text for the client.
    pub fn answer_backup(
        &mut self,
        now: Now,
        client: ClientId,
        answer: Result<BackupAnswer, String>,
    ) {
        self.set_now(now);
        self.gateway.answer_backup(client, &answer);
    }
}

impl Replica {
    /// Takes the users that a client's verified certificate names, before its first request.
    pub fn client_certified(&mut self, now: Now, client: ClientId, names: Vec<String>) {
        self.set_now(now);
        self.node().client_certified(client, names);
    }

    /// Records a client's failed TLS handshake.
    pub fn client_refused(&mut self, client: ClientId, reason: String) {
        self.gateway.auditor().record_handshake(client, reason);
    }

    /// Records a connection that the peer port has refused.
    pub fn peer_refused(&mut self, address: String, reason: &str) {
        self.gateway.auditor().record_peer(address, reason);
    }

    pub fn keepalive_seconds(&self) -> u64 {
        self.gateway.keepalive_seconds()
    }

    /// Keeps events for the audit log. The shell must take them in each turn.
    pub fn start_audit(&mut self) {
        self.gateway.audit.start();
    }

    /// Returns the new events, and the count of lost ones, to which the shell adds its own.
    #[inline]
    pub fn audit_events(&mut self) -> (&mut Vec<gateway::AuditEvent>, &mut u64) {
        self.gateway.audit.events()
    }
}
