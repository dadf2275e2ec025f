//! Carries the rows of a task to a task on another node. One connection has all partitions that the reader needs. The reader
//! grants credit for each partition, so a partition that nobody reads takes no memory at the reader and does not hold up the
//! others.

use super::protocol::{Demand, MESSAGE_BYTES_MAX, PLANS_VERSION, Supply, TaskCall};
use super::run::{Run, Runs, TaskBatches};
use crate::nodes::Purpose;
use crate::nodes::ask::{lost, read, read_up_to, write};
use arrow::ipc::reader::StreamReader;
use arrow::ipc::writer::StreamWriter;
use arrow::record_batch::RecordBatch;
use futures::{StreamExt, TryStreamExt, stream};
use quiver_base::{Error, Interruptible, Result, SqlState, with_compact_views};
use quiver_rpc::Stream;
use quiver_storage::Blob;
use std::ops::Range;
use std::sync::Arc;
use tokio::io::BufReader;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

/// The most batches of one partition that may be in transit or waiting for their reader.
const CREDIT: usize = 2;

/// The size limit of an encoded batch, which leaves room for the rest of its message.
const BATCH_BYTES_MAX: usize = MESSAGE_BYTES_MAX - 1024;

/// A batch, or `None` for the end of the partition.
type Delivery = Result<Option<Blob>>;

impl Run {
    /// Reads some partitions of a task, wherever it runs.
    pub fn read(
        self: &Arc<Self>,
        stage: usize,
        task: usize,
        partitions: Range<usize>,
    ) -> Result<Vec<TaskBatches>> {
        let address = self.addresses.get(stage).and_then(|tasks| tasks.get(task)).cloned();
        let address = address.ok_or_else(|| Error::internal(format!("stage {stage} has no task {task}")))?;
        let endpoint = self.resources.endpoint.clone();
        if address == endpoint.address() {
            return Ok(partitions.map(|partition| self.partition(stage, partition)).collect());
        }
        // The credit bounds both kinds of channel.
        let (demands, demanded) = mpsc::unbounded_channel();
        let (inboxes, readers): (Vec<_>, Vec<_>) = (0..partitions.len())
            .map(|position| {
                let (inbox, deliveries) = mpsc::unbounded_channel();
                (inbox, Reader { position, demands: demands.clone(), deliveries, owed: CREDIT })
            })
            .unzip();
        // A replica accepts connections from stateless nodes under only one purpose.
        let purpose = if address == self.gateway { Purpose::Heartbeats } else { Purpose::Scan };
        let call = TaskCall::Read { run: self.id, stage, partitions };
        self.resources.network.spawn(async move {
            let exchange = async {
                let stream = endpoint.call(&address, purpose as u8, vec![PLANS_VERSION]).await?;
                receive(stream, call, demanded, &inboxes).await
            };
            if let Err(error) = Box::pin(exchange).await {
                tracing::debug!(address, stage, %error, "the rows of a task could not be read");
                inboxes.iter().for_each(|inbox| drop(inbox.send(Err(lost(error.message())))));
            }
        });
        Ok(readers.into_iter().map(|reader| stream::try_unfold(reader, Reader::next).boxed()).collect())
    }
}

/// The reader of one partition of a task on another node.
struct Reader {
    /// The position of the partition among those of the connection.
    position: usize,
    demands: mpsc::UnboundedSender<Demand>,
    deliveries: mpsc::UnboundedReceiver<Delivery>,
    /// The credit to grant before the next batch is awaited.
    owed: usize,
}

impl Reader {
    async fn next(mut self) -> Result<Option<(RecordBatch, Reader)>> {
        // If the connection has failed, the error arrives as a delivery.
        let _ = self.demands.send(Demand::More(self.position, std::mem::replace(&mut self.owed, 1)));
        let delivery = self.deliveries.recv().await.ok_or_else(|| lost("the peer closed it"))?;
        let Some(bytes) = delivery? else { return Ok(None) };
        let batch = StreamReader::try_new(bytes.0.as_slice(), None)?.next();
        Ok(Some((batch.ok_or_else(|| Error::internal("a message of a task has no rows"))??, self)))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let _ = self.demands.send(Demand::Close(self.position));
    }
}

/// Runs the reading side of a connection until all its readers are dropped.
async fn receive(
    stream: Stream,
    call: TaskCall,
    mut demanded: mpsc::UnboundedReceiver<Demand>,
    inboxes: &[mpsc::UnboundedSender<Delivery>],
) -> Result<()> {
    let (mut from, mut to) = tokio::io::split(BufReader::new(stream));
    let demand = async {
        write(&mut to, &call).await?;
        while let Some(demand) = demanded.recv().await {
            write(&mut to, &demand).await?;
        }
        Ok(())
    };
    let deliver = async {
        while let Some((position, supply)) =
            read_up_to::<(usize, Supply)>(&mut from, MESSAGE_BYTES_MAX).await?
        {
            let delivery = match supply {
                Supply::Batch(batch) => Ok(Some(batch)),
                Supply::End => Ok(None),
                Supply::Failed(failure) => Err(failure.into()),
            };
            // A reader that has been dropped needs no more rows.
            drop(inboxes.get(position).ok_or_else(unknown_partition)?.send(delivery));
        }
        Err(lost("the peer closed it"))
    };
    tokio::select! {
        ended = demand => ended,
        ended = deliver => ended,
    }
}

impl Runs {
    /// Serves a query node's connection to this gateway, on which it can only read the rows of a task.
    pub(super) async fn serve_reader(&self, mut stream: Stream) -> Result<()> {
        match read(&mut stream).await? {
            Some(TaskCall::Read { run, stage, partitions }) => {
                self.get(run)?.send(stage, partitions, stream).await
            }
            _ => Err(lost("it did not begin with a request for rows")),
        }
    }
}

impl Run {
    /// Sends partitions of a task as the reader demands them, until the reader closes the connection or the run ends.
    pub(super) async fn send(
        self: Arc<Self>,
        stage: usize,
        partitions: Range<usize>,
        stream: Stream,
    ) -> Result<()> {
        let (mut from, mut to) = tokio::io::split(BufReader::new(stream));
        let ((supplies, mut supplied), mut running) = (mpsc::channel(1), JoinSet::new());
        let start = |(position, partition)| {
            let credit = Arc::new(Semaphore::new(0));
            let supply = supply(position, self.partition(stage, partition), credit.clone(), supplies.clone());
            let supply = Interruptible::new(Some(self.cancel.clone()), Box::pin(supply));
            (credit, running.spawn_on(supply, &self.resources.executor))
        };
        let suppliers: Vec<_> = partitions.enumerate().map(start).collect();
        let listen = async {
            let supplier = |position: usize| suppliers.get(position).ok_or_else(unknown_partition);
            while let Some(demand) = read(&mut from).await? {
                match demand {
                    Demand::More(position, batches) => supplier(position)?.0.add_permits(batches.min(CREDIT)),
                    Demand::Close(position) => supplier(position)?.1.abort(),
                }
            }
            Ok(())
        };
        let send = async {
            while let Some(supply) = supplied.recv().await {
                write(&mut to, &supply).await?;
            }
            Ok(())
        };
        tokio::select! {
            ended = listen => ended,
            ended = send => ended,
            () = self.end() => Ok(()),
        }
    }
}

/// Computes and encodes one batch of a partition for each credit.
async fn supply(
    position: usize,
    mut batches: TaskBatches,
    credit: Arc<Semaphore>,
    supplies: mpsc::Sender<(usize, Supply)>,
) {
    let mut rest = Vec::new();
    while let Ok(permit) = credit.acquire().await {
        permit.forget();
        let next = match rest.pop() {
            Some(batch) => Ok(Some(batch)),
            None => batches.try_next().await,
        };
        let encoded = next
            .and_then(|batch| batch.map(|it| encode_first_rows(it, BATCH_BYTES_MAX, &mut rest)).transpose());
        let supply = match encoded {
            Ok(Some(batch)) => Supply::Batch(batch),
            Ok(None) => Supply::End,
            Err(error) => Supply::Failed(error.into()),
        };
        let is_last = !matches!(supply, Supply::Batch(_));
        if supplies.send((position, supply)).await.is_err() || is_last {
            return;
        }
    }
}

/// Encodes the first rows of a batch in at most `bytes_max` bytes, because the reader takes a longer message for a broken connection.
/// The other rows are pushed onto `rest`, so that they are popped in their order.
fn encode_first_rows(mut batch: RecordBatch, bytes_max: usize, rest: &mut Vec<RecordBatch>) -> Result<Blob> {
    loop {
        let mut encoded = encode(&batch)?;
        if encoded.0.len() > bytes_max {
            // A slice of views is encoded with all buffers of the whole array.
            encoded = encode(&with_compact_views(&batch)?)?;
        }
        let (bytes, half) = (encoded.0.len(), batch.num_rows() / 2);
        if bytes <= bytes_max {
            return Ok(encoded);
        }
        if half == 0 {
            let message =
                format!("row is too big to send to another node: size {bytes}, maximum size {bytes_max}");
            return Err(Error::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        rest.push(batch.slice(half, batch.num_rows() - half));
        batch = batch.slice(0, half);
    }
}

fn encode(batch: &RecordBatch) -> Result<Blob> {
    let mut writer = StreamWriter::try_new(Vec::new(), batch.schema_ref())?;
    writer.write(batch)?;
    Ok(Blob(writer.into_inner()?))
}

fn unknown_partition() -> Error {
    Error::internal("a message names a partition that its connection does not have")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // tests
    use super::*;
    use arrow::array::{ArrayRef, StringArray};
    use arrow::compute::{cast, concat_batches};
    use arrow::datatypes::DataType;

    fn texts(rows: usize) -> RecordBatch {
        let texts = StringArray::from_iter_values((0..rows).map(|row| format!("{row:1000}")));
        RecordBatch::try_from_iter([("text", Arc::new(texts) as ArrayRef)]).unwrap()
    }

    #[test]
    fn a_large_batch_is_sent_in_parts() {
        let (batch, mut parts) = (texts(37), Vec::new());
        let mut rest = vec![batch.clone()];
        while let Some(next) = rest.pop() {
            let encoded = encode_first_rows(next, 5000, &mut rest).unwrap();
            assert!(encoded.0.len() <= 5000);
            parts.push(StreamReader::try_new(encoded.0.as_slice(), None).unwrap().next().unwrap().unwrap());
        }
        assert_eq!(concat_batches(&batch.schema(), &parts).unwrap(), batch);
    }

    #[test]
    fn views_are_sent_without_the_bytes_of_other_rows() {
        let views = cast(texts(37).column(0), &DataType::Utf8View).unwrap();
        let batch = RecordBatch::try_from_iter([("text", views)]).unwrap();
        assert!(encode_first_rows(batch, 5000, &mut Vec::new()).unwrap().0.len() <= 5000);
    }

    #[test]
    fn a_row_beyond_the_limit_is_refused() {
        let error = encode_first_rows(texts(3), 900, &mut Vec::new()).unwrap_err();
        assert_eq!(error.state(), SqlState::PROGRAM_LIMIT_EXCEEDED);
    }
}
