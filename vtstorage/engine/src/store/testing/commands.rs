//! Shorthands for the commands that an operator gives a standalone store.

use crate::store::engine::Engine;
use common_cluster::{ClusterCommand, FlagSetting, TenantChange};
use common_model::date::Date;
use vtstorage_disk::error::StorageError;

impl Engine {
    pub fn retention(&self) -> FlagSetting<u64> {
        self.standalone_state().standalone_retention()
    }

    pub async fn change_tenant(&self, change: TenantChange) -> Result<(), StorageError> {
        self.apply_standalone(ClusterCommand::Tenant(change)).await?.unwrap();
        Ok(())
    }

    pub async fn set_retention(&self, seconds: u64) -> Result<(), StorageError> {
        self.apply_and_maintain(ClusterCommand::SetRetention { seconds }).await
    }

    pub async fn empty_trash(&self, before: Date) -> Result<(), StorageError> {
        self.apply_and_maintain(ClusterCommand::EmptyTrash { before }).await
    }

    pub async fn restore_evicted_from(&self, day: Date) -> Result<(), StorageError> {
        self.apply_and_maintain(ClusterCommand::RestoreDaysFrom(day)).await
    }

    async fn apply_and_maintain(&self, command: ClusterCommand) -> Result<(), StorageError> {
        self.apply_standalone(command).await?.unwrap();
        self.maintain().await
    }
}
